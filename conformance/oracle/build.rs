//! Rebuilds the crate when the embedded specification or vectors change.

fn main() {
    println!("cargo::rerun-if-changed=../../spec/v1");
    println!("cargo::rerun-if-changed=../../fixtures/v1");
}
