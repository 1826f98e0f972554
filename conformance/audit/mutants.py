"""Samples mechanical mutants of Python source code for `conformance-audit --mutants`.

    python3 mutants.py PACKAGE COUNT SEED

Prints the size of the population and the sample as JSON. Each of these operators applies wherever it fits:

- Move a boundary: `<` becomes `<=`.
- Negate a comparison or a condition.
- Swap `and` and `or`, `+` and `-`, `min` and `max`, or `any` and `all`.
- Change a constant: `3` becomes `4`, and `True` becomes `False`.
- Drop a call, `del`, `raise`, `break`, `continue`, a bare `return`, `+=`, or an assignment to a field or item.

Annotations, decorators, assertions, strings and the code for log warnings are left out. No assignment in `__init__` is
dropped, because a missing field only crashes the node.
"""

import ast
import json
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

PROTOCOL = "_protocol"
# These modules only decide which warnings the operator sees in the log.
LOGGING_MODULES = {"warnings.py", "reachability.py"}
# These fields of a syntax node hold types and declarations instead of behavior.
DECLARATIONS = {"annotation", "returns", "decorator_list", "bases"}

# For each operator: its text, and the operators that replace it.
COMPARISONS: dict[type[ast.cmpop], tuple[str, list[type[ast.cmpop]]]] = {
    ast.Lt: ("<", [ast.LtE, ast.GtE]),
    ast.LtE: ("<=", [ast.Lt, ast.Gt]),
    ast.Gt: (">", [ast.GtE, ast.LtE]),
    ast.GtE: (">=", [ast.Gt, ast.Lt]),
    ast.Eq: ("==", [ast.NotEq]),
    ast.NotEq: ("!=", [ast.Eq]),
    ast.Is: ("is", [ast.IsNot]),
    ast.IsNot: ("is not", [ast.Is]),
    ast.In: ("in", [ast.NotIn]),
    ast.NotIn: ("not in", [ast.In]),
}
OPPOSITE_FUNCTIONS = {"min": "max", "max": "min", "any": "all", "all": "any"}


@dataclass(frozen=True)
class Change:
    """Replaces one expression or statement."""

    node: ast.expr | ast.stmt
    replacement: ast.expr | ast.stmt
    description: str


@dataclass(frozen=True)
class Mutant:
    """A change in a file."""

    file: str
    source: bytes
    change: Change
    # Has no line number, so that an edit elsewhere does not change which mutants a random seed selects.
    identity: str

    def patch(self) -> dict[str, str]:
        """Returns the mutant as the text patch of a fault, with enough whole lines to make `old` unique."""
        node = self.change.node
        assert node.end_lineno is not None
        assert node.end_col_offset is not None
        lines = self.source.splitlines(keepends=True)
        first = node.lineno - 1
        last = node.end_lineno - 1

        text = ast.unparse(self.change.replacement)
        if isinstance(self.change.replacement, ast.expr):
            text = f"({text})"
        changed = lines[first][: node.col_offset] + text.encode() + lines[last][node.end_col_offset :]

        start = first
        end = last + 1
        while self.source.count(b"".join(lines[start:end])) > 1:
            start = max(0, start - 1)
            end += 1
        old = b"".join(lines[start:end])
        new = b"".join([*lines[start:first], changed, *lines[last + 1 : end]])

        # A syntax error would count as a mutant that the suite found.
        ast.parse(self.source.replace(old, new), self.file)

        name = f"{self.file}:{node.lineno}:{node.col_offset + 1}: {self.change.description}"
        return {"name": name, "file": self.file, "old": old.decode(), "new": new.decode()}


def expression_changes(node: ast.expr) -> Iterator[Change]:
    """Yields the changes of an expression's own operator or value."""
    match node:
        case ast.Compare(left, operators, operands):
            for place, operator in enumerate(operators):
                text, others = COMPARISONS[type(operator)]
                for other in others:
                    changed = [*operators[:place], other(), *operators[place + 1 :]]
                    yield Change(node, ast.Compare(left, changed, operands), f"{text} becomes {COMPARISONS[other][0]}")
        case ast.BoolOp(ast.And(), values):
            yield Change(node, ast.BoolOp(ast.Or(), values), "and becomes or")
        case ast.BoolOp(ast.Or(), values):
            yield Change(node, ast.BoolOp(ast.And(), values), "or becomes and")
        case ast.UnaryOp(ast.Not()):
            yield Change(node, ast.UnaryOp(ast.Not(), node), "the negation is undone")
        case ast.BinOp(left, ast.Add(), right):
            yield Change(node, ast.BinOp(left, ast.Sub(), right), "+ becomes -")
        case ast.BinOp(left, ast.Sub(), right):
            yield Change(node, ast.BinOp(left, ast.Add(), right), "- becomes +")
        case ast.Constant(bool(value)):
            yield Change(node, ast.Constant(not value), f"{value} becomes {not value}")
        case ast.Constant(int(value)):
            yield Change(node, ast.Constant(value + 1), f"{value} becomes {value + 1}")
        case ast.Call(ast.Name(name) as function) if name in OPPOSITE_FUNCTIONS:
            yield Change(function, ast.Name(OPPOSITE_FUNCTIONS[name]), f"{name} becomes {OPPOSITE_FUNCTIONS[name]}")


def statement_changes(node: ast.stmt, scope: str) -> Iterator[Change]:
    """Yields the changes of a statement itself."""
    match node:
        case ast.AugAssign(target, ast.Add(), value):
            yield Change(node, ast.AugAssign(target, ast.Sub(), value), "+= becomes -=")
        case ast.AugAssign(target, ast.Sub(), value):
            yield Change(node, ast.AugAssign(target, ast.Add(), value), "-= becomes +=")

    if can_be_dropped(node, scope):
        yield Change(node, ast.Pass(), "the statement is dropped")


def can_be_dropped(node: ast.stmt, scope: str) -> bool:
    """Returns whether a statement has an effect but defines no name. A missing name would only crash the node."""
    match node:
        case ast.Assign([ast.Attribute() | ast.Subscript()]):
            return not scope.endswith(".__init__")
        case ast.Expr(ast.Call()) | ast.Return(None):
            return True
    return isinstance(node, ast.AugAssign | ast.Delete | ast.Raise | ast.Break | ast.Continue)


def negated_conditions(node: ast.AST) -> Iterator[Change]:
    """Negates the conditions of a branch, loop or filter, unless `expression_changes` already does."""
    conditions = node.ifs if isinstance(node, ast.comprehension) else []
    if isinstance(node, ast.If | ast.IfExp | ast.While):
        conditions = [node.test]

    for condition in conditions:
        if not isinstance(condition, ast.Compare | ast.UnaryOp | ast.Constant):
            yield Change(condition, ast.UnaryOp(ast.Not(), condition), "the condition is negated")


def is_excluded(node: ast.AST) -> bool:
    """Returns whether a syntax node only serves the log or the type checker."""
    match node:
        case ast.Expr(ast.Call(ast.Attribute(attr="warn"))) | ast.If(ast.Name("TYPE_CHECKING")):
            return True
        case ast.If(body=body, orelse=[]):
            return all(map(is_excluded, body))
    return isinstance(node, ast.Assert | ast.JoinedStr)


def changes(node: ast.AST, scope: str) -> Iterator[tuple[str, Change]]:
    """Yields all changes in a syntax tree, each with the qualified name of its function."""
    if is_excluded(node):
        return
    if isinstance(node, ast.FunctionDef | ast.ClassDef):
        scope = f"{scope}.{node.name}"

    own = list(negated_conditions(node))
    if isinstance(node, ast.expr):
        own += expression_changes(node)
    elif isinstance(node, ast.stmt):
        own += statement_changes(node, scope)
    yield from ((scope, change) for change in own)

    for field, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and field not in DECLARATIONS:
                yield from changes(child, scope)


def population(package: Path) -> Iterator[Mutant]:
    """Yields every mutant of the protocol code."""
    seen: Counter[str] = Counter()
    for path in sorted((package / PROTOCOL).rglob("*.py")):
        if path.name in LOGGING_MODULES:
            continue
        file = path.relative_to(package).as_posix()
        source = path.read_bytes()
        for scope, change in changes(ast.parse(source, file), file):
            kind = f"{scope} {change.description}"
            seen[kind] += 1
            yield Mutant(file, source, change, f"{kind} {seen[kind]}")


def main(package: str, count: str, seed: str) -> None:
    """Prints a uniform sample. Sorting by a hash gives the same sample in every version of Python."""

    def rank(mutant: Mutant) -> bytes:
        return sha256(f"{seed} {mutant.identity}".encode()).digest()

    mutants = sorted(population(Path(package)), key=rank)
    sample = [mutant.patch() for mutant in mutants[: int(count)]]
    json.dump({"population": len(mutants), "mutants": sample}, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
