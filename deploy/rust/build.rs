//! With the feature `static`, asks pkg-config for libtwofold.a and the libraries that it needs.
use std::env;
use std::process::Command;

/// Rust's standard library decides how these are linked.
const PARTS_OF_LIBC: [&str; 5] = ["c", "dl", "m", "pthread", "rt"];
const ADVICE: &str = "the feature `static` needs pkg-config and libtwofold.a \
                      (the Debian package libtwofold-dev), or PKG_CONFIG_PATH";

fn main() -> Result<(), String> {
    println!("cargo:rerun-if-changed=build.rs");
    if env::var_os("CARGO_FEATURE_STATIC").is_none() {
        return Ok(());
    }
    println!("cargo:rerun-if-env-changed=PKG_CONFIG");
    println!("cargo:rerun-if-env-changed=PKG_CONFIG_PATH");
    let output = Command::new(env::var_os("PKG_CONFIG").unwrap_or_else(|| "pkg-config".into()))
        .args(["--static", "--libs", "twofold"])
        .output()
        .map_err(|error| format!("{ADVICE}: {error}"))?;
    if !output.status.success() {
        let cause = String::from_utf8_lossy(&output.stderr);
        return Err(format!("{ADVICE}: {cause}"));
    }
    // pkg-config escapes the spaces within a path.
    let flags = String::from_utf8_lossy(&output.stdout).replace("\\ ", "\0");
    let mut libraries = Vec::new();
    for flag in flags.split_whitespace() {
        if let Some(folder) = flag.strip_prefix("-L") {
            let folder = folder.replace('\0', " ");
            println!("cargo:rustc-link-search=native={folder}");
        } else if let Some(name) = flag.strip_prefix("-l") {
            libraries.retain(|&earlier| earlier != name); // rustc takes each once
            libraries.push(name);
        }
    }
    for name in libraries
        .iter()
        .filter(|name| !PARTS_OF_LIBC.contains(name))
    {
        println!("cargo:rustc-link-lib=static:-bundle={name}");
    }
    Ok(())
}
