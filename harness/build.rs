//! Links an unoptimized `squall` at a fixed address. The tests start it thousands of times, and a
//! position-independent binary needs about 200,000 relocations at each start.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |name, value: &str| std::env::var(name).is_ok_and(|set| set.ends_with(value));
    if is("PROFILE", "debug") && is("TARGET", "-linux-gnu") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
