//! Links an unoptimized `squall` at a fixed address. The tests start it thousands of times, and relocating it would
//! take more than half of each start.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |name, value: &str| std::env::var(name).is_ok_and(|set| set.ends_with(value));
    if is("PROFILE", "debug") && is("TARGET", "-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
