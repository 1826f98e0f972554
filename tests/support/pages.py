"""Checks that apply to every web page: layout, contrast and accessible names."""

SIZES = {"narrow": (375, 812), "wide": (1280, 900)}
#: The least contrast of small text (WCAG 2.2, 1.4.3).
CONTRAST = 4.5

OVERFLOW = """() => {
  const width = document.documentElement.clientWidth;
  const inside = node => node.closest('.scroll, .diagram, pre, .skip');
  const wide = [...document.querySelectorAll('body *')].filter(node => !inside(node) && node.getBoundingClientRect().right > width + 1);
  return {page: document.documentElement.scrollWidth - width, wide: wide.slice(0, 5).map(node => node.tagName + '.' + node.getAttribute('class'))};
}"""

CONTRASTS = """() => {
  const channels = text => text.match(/[\\d.]+/g).map(Number);
  const light = ([r, g, b]) => { const f = v => (v /= 255) <= 0.03928 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4; return 0.2126 * f(r) + 0.7152 * f(g) + 0.0722 * f(b); };
  const ground = node => { for (; node; node = node.parentElement) { const c = channels(getComputedStyle(node).backgroundColor); if (c.length < 4 || c[3] > 0) return c; } return [255, 255, 255]; };
  const poor = [];
  for (const node of document.querySelectorAll('body *')) {
    if (node instanceof SVGElement || !node.offsetParent || ![...node.childNodes].some(child => child.nodeType === 3 && child.textContent.trim())) continue;
    const [a, b] = [light(channels(getComputedStyle(node).color)), light(ground(node))].sort((x, y) => y - x);
    const ratio = (a + 0.05) / (b + 0.05);
    if (ratio < %s) poor.push(`${node.tagName}.${node.className} ${ratio.toFixed(2)} ${node.textContent.slice(0, 40)}`);
  }
  return [...new Set(poor)].slice(0, 5);
}""" % CONTRAST


class Checks:
    """Counts the checks that hold, and prints and keeps the others."""

    def __init__(self):
        self.held = 0
        self.broken = []

    def that(self, holds, what):
        if holds:
            self.held += 1
        else:
            self.broken.append(what)
            print(f"FAILED: {what}")


def check_looks(page, checks, label):
    found = page.evaluate(OVERFLOW)
    checks.that(found["page"] <= 0 and not found["wide"], f"{label}: no sideways scrolling: {found}")
    poor = page.evaluate(CONTRASTS)
    checks.that(not poor, f"{label}: text can be read: {poor}")
    nameless = page.evaluate(
        "() => [...document.querySelectorAll('button, input, select, summary, a')]"
        ".filter(node => !(node.getAttribute('aria-label') || node.textContent.trim() || (node.labels && node.labels.length))).length"
    )
    checks.that(nameless == 0, f"{label}: every control has a name")
    undefined = [word for word in ("[object", "undefined", "NaN") if word in page.inner_text("body")]
    checks.that(not undefined, f"{label}: the text has no undefined values: {undefined}")
