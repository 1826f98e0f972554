"""Tests report pages in headless Chromium: narrow and wide, light and dark."""

import contextlib
import re

import pytest

from support import TARGET
from support.pages import SIZES, Checks, check_looks

#: Each page, whether it shows every verdict and hostile text, and the command that writes it.
PAGES = {
    "real": (TARGET / "report/report.html", False, "cargo run -p conformance -- run --html target/report/report.html"),
    "hostile": (TARGET / "tmp/report/page.html", True, "cargo test -p conformance-self-tests --test suite"),
}


@contextlib.contextmanager
def opened(browser, url, size, colours, checks, label):
    """A page with its errors and its attempts to load anything collected."""
    width, height = SIZES[size]
    context = browser.new_context(viewport={"width": width, "height": height}, color_scheme=colours, reduced_motion="reduce")
    page = context.new_page()
    errors, loads = [], []
    page.on("console", lambda message: errors.append(message.text) if message.type in ("error", "warning") else None)
    page.on("pageerror", lambda error: errors.append(str(error)))
    page.on("request", lambda request: loads.append(request.url))
    page.goto(url)
    try:
        yield page
    finally:
        checks.that(not errors, f"{label}: no error in the console: {errors[:3]}")
        outside = [load for load in loads if load.split("#")[0] != url.split("#")[0] and not load.startswith("blob:")]
        checks.that(not outside, f"{label}: nothing is loaded: {outside[:3]}")
        context.close()


def outcomes_shown(page):
    """The number in `3 of 190 requirements, 12 of 5,890 outcomes`."""
    numbers = re.findall(r"([\d,]+) of", page.inner_text("#count"))
    return [int(number.replace(",", "")) for number in numbers]


def check_filters(page, checks, label):
    all_requirements, all_outcomes = outcomes_shown(page)
    checks.that(all_outcomes > 0, f"{label}: outcomes are listed")
    page.fill("#q", "surely no case says this")
    page.wait_for_selector("#list .note")
    checks.that(outcomes_shown(page) == [0, 0], f"{label}: a search that finds nothing shows nothing")
    page.click("#clear")
    page.wait_for_selector("#list .req")
    checks.that(outcomes_shown(page) == [all_requirements, all_outcomes], f"{label}: clearing shows all again")
    page.select_option("#group", "FRM")
    checks.that(0 < outcomes_shown(page)[0] < all_requirements, f"{label}: a group narrows the list")
    checks.that("group=FRM" in page.evaluate("location.hash"), f"{label}: the filter is in the address")
    before = outcomes_shown(page)
    page.reload()
    checks.that(outcomes_shown(page) == before, f"{label}: the address brings the filter back")
    page.click("#clear")
    chip = page.locator("#verdicts .chip").first
    chip.click()
    checks.that(outcomes_shown(page)[1] <= all_outcomes and "verdict=" in page.evaluate("location.hash"), f"{label}: a verdict can be chosen")
    page.click("#clear")


def check_profiles(page, checks, label):
    """A count of requirements belongs to one profile, and no route has the name of a profile."""
    counted = page.locator(".profiles tr", has_text="requirements checked").locator("th").all_inner_texts()
    checks.that(all("," not in names for names in counted), f"{label}: profiles share no count: {counted}")

    routes = set(page.locator("#through option").all_inner_texts())
    profiles = set(page.locator("#profile option").all_inner_texts())
    checks.that(routes.isdisjoint(profiles), f"{label}: routes and profiles differ: {routes & profiles}")


def check_case(page, checks, label):
    """A case that passed opens by the keyboard, and shows what was exchanged."""
    page.click("#verdicts .chip[data-verdict=pass]")
    page.locator("#list .req summary").first.focus()
    page.keyboard.press("Enter")
    page.wait_for_selector("#list .req[open] .case")
    button = page.locator("#list .pill.is-pass").first
    button.focus()
    page.keyboard.press("Enter")
    page.wait_for_selector("#list .detail .exchange")
    checks.that(page.locator("#list .diagram svg .step").count() > 0, f"{label}: a diagram is drawn")
    first = page.locator("#list .datagrams summary").first
    first.focus()
    page.keyboard.press("Enter")
    page.wait_for_selector("#list .datagrams details[open] pre")
    checks.that("open=" in page.evaluate("location.hash"), f"{label}: the open case is in the address")
    page.reload()
    page.wait_for_selector("#list .detail .exchange")
    checks.that(True, f"{label}: the address opens the case")


def check_problems(page, checks, label):
    link = page.locator("#problems .index a").nth(5)
    link.click()
    checks.that(link.inner_text() in page.inner_text(".problem:focus"), f"{label}: the index leads to a problem that was not shown")
    page.click("#problems .list > button")
    overflows = page.locator("#problems .log").evaluate_all("all => all.some(it => it.scrollWidth > it.clientWidth)")
    checks.that(not overflows, f"{label}: datagrams wrap")
    kinds = {mark.split()[-1] for mark in page.locator("#problems .head .mark").all_inner_texts()}
    chips = " ".join(page.locator("#verdicts .chip").all_inner_texts())
    for kind in ("fail", "error", "inconclusive", "warning", "skipped", "pass"):
        checks.that(kind in chips, f"{label}: there is a filter for {kind}")
    checks.that("fail" in kinds, f"{label}: failures come first: {kinds}")
    text = page.locator("#problems [data-outcome]").first.inner_text()
    for word in ("Rule", "Expected", "Actual"):
        checks.that(word in text, f"{label}: a failure names {word.lower()}")
    for button in page.locator("#problems .problem .quiet").all()[:8]:
        button.click()
    page.wait_for_selector("#problems .diagram svg")
    checks.that(page.locator("#problems .datagrams li").count() > 0, f"{label}: a failure shows its datagrams")
    for summary in page.locator("#problems .datagrams summary").all()[:80]:
        summary.click()
    checks.that(page.locator("#problems .datagrams pre").count() > 0, f"{label}: datagrams open")
    checks.that("--case " in page.locator("#problems .replay code").first.inner_text(), f"{label}: a failure names the command")


def check_verdicts(page, checks, label):
    """The verdicts, a retry, the node's log and untested requirements are shown, and datagrams keep their text."""
    verdicts = page.locator(".profiles .mark").all_inner_texts()
    checks.that(verdicts == ["failed", "not tested"], f"{label}: each claimed profile has its verdict: {verdicts}")
    summary = page.inner_text("#summary")
    checks.that("pass after a retry" in page.inner_text("#problems .index"), f"{label}: a retry is marked")
    checks.that("`" not in summary and "Java" not in summary, f"{label}: no raw backticks and no Java version")
    first = page.locator("#problems [data-outcome]").first
    checks.that(">>" in first.inner_text(), f"{label}: the deciding step is marked")
    checks.that(first.bounding_box()["y"] < page.locator("#matrix").bounding_box()["y"], f"{label}: failures come before the matrix")
    checks.that("listening" not in first.inner_text(), f"{label}: the node's log is folded")
    first.locator(".facts summary").last.click()
    checks.that("listening" in first.inner_text(), f"{label}: a failure shows the node's log")
    datagram = page.locator("#problems .datagrams pre").first.inner_text()
    checks.that('"n": 9007199254740993' in datagram, f"{label}: a datagram is shown as it was sent")
    page.evaluate("location.hash = ''")
    for requirement, mark in (("MGP1-LIV-001", "not tested"), ("MGP1-SEA-001", "not claimed")):
        checks.that(mark in page.inner_text(f"#{requirement} .marks"), f"{label}: {requirement} is marked {mark}")


def check_hostile(page, checks, label):
    """Output of the implementation is shown as text: it creates no element and runs no script."""
    page.fill("#q", "hostile")
    page.wait_for_url(lambda address: "q=hostile" in address)
    checks.that("owned" not in page.title(), f"{label}: hostile text ran no script")
    checks.that(page.locator("img, iframe, object, embed").count() == 0, f"{label}: hostile text made no element")
    shown = page.evaluate("() => document.body.innerText.includes('<img src=x onerror')")
    checks.that(shown, f"{label}: hostile text is shown as it is")


def check_theme(page, checks, label):
    ground = lambda: page.evaluate("() => getComputedStyle(document.body).backgroundColor")
    seen = [ground()]
    for _ in range(2):
        page.click("#theme")
        seen.append(ground())
    checks.that(len(set(seen)) == 2, f"{label}: the switch goes from light to dark: {seen}")
    page.click("#theme")


@pytest.mark.parametrize("colours", ["light", "dark"])
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("name", PAGES)
def test_the_report_can_be_read_filtered_and_opened(browser, screenshots, name, size, colours):
    path, has_problems, command = PAGES[name]
    if not path.exists():
        pytest.skip(f"`{command}` has not written {path}")
    checks, label = Checks(), f"{name}-{size}-{colours}"
    with opened(browser, path.as_uri(), size, colours, checks, label) as page:
        check_looks(page, checks, label)
        if screenshots:
            page.screenshot(path=screenshots / f"{label}-top.png")
        check_theme(page, checks, label)
        check_profiles(page, checks, label)
        check_filters(page, checks, label)
        check_case(page, checks, label)
        check_looks(page, checks, f"{label}, a case open")
        if screenshots:
            page.locator("#list .detail").first.screenshot(path=screenshots / f"{label}-case.png")
        if has_problems:
            check_problems(page, checks, label)
            check_looks(page, checks, f"{label}, failures open")
            if screenshots:
                page.locator("#problems [data-outcome]").first.screenshot(path=screenshots / f"{label}-problem.png")
            check_verdicts(page, checks, label)
            check_hostile(page, checks, label)
    assert not checks.broken
