//! Ends a build for another system with one line, instead of many errors.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!("cargo::error=this package needs Unix; on Windows, use the library `netchan`");
    }
}
