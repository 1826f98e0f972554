//! Answers questions about a template from the instructions that MiniJinja compiles it to.

use minijinja::Template;
use minijinja::machinery::{Instruction, get_compiled_template};

/// Whether a template assigns a variable. MiniJinja reports one that is assigned inside a branch as
/// undeclared.
pub(super) fn assigns(template: &Template<'_, '_>, name: &str) -> bool {
    let compiled = &get_compiled_template(template).instructions;
    let mut instructions = (0..).map_while(|at| compiled.get(at));
    instructions.any(|instruction| match instruction {
        Instruction::StoreLocal(assigned) => *assigned == name,
        _ => false,
    })
}

/// Whether a template passes an attribute to the `default` filter, or tests whether it is defined.
pub(super) fn has_fallback(template: &Template<'_, '_>, attribute: &str) -> bool {
    use Instruction::{ApplyFilter, Emit, GetAttr, JumpIfFalse, PerformTest};

    let compiled = &get_compiled_template(template).instructions;
    // Whether the attribute has been read, but has not been used yet.
    let mut is_read = false;
    for instruction in (0..).map_while(|at| compiled.get(at)) {
        match instruction {
            GetAttr(name) if *name == attribute => is_read = true,
            ApplyFilter("default" | "d", ..) | PerformTest("defined" | "undefined", ..)
                if is_read =>
            {
                return true;
            }
            // The attribute is used in another way.
            ApplyFilter(..) | PerformTest(..) | Emit | JumpIfFalse(_) => is_read = false,
            // The arguments of a filter are computed between the attribute and the filter.
            _ => {}
        }
    }
    false
}
