//! Programs written for version 0.1.0, unchanged: they must still compile and succeed.
//!
//! If one does not, restore the name or the behaviour that it uses. A public name that changes keeps a `#[deprecated]`
//! alias.
#![cfg(all(feature = "tokio", feature = "postcard", feature = "encryption"))]
#![allow(deprecated, dead_code, clippy::never_loop, clippy::unwrap_used)]

mod adapter;
mod names;

/// The examples of the crates `netchan`, `netchan-smol` and `netchan-std`. Each has its own test.
mod examples {
    mod tokio {
        mod fan_out;
        mod hello;
        mod mixing;
        mod pickup;
        mod pipeline;
        mod rewind;
        mod sensor;
        mod typed;
        mod typed_rate;
    }
    mod smol {
        mod fan_out;
        mod hello;
        mod pipeline;
        mod rewind;
        mod sensor;
        mod typed;
    }
    mod std {
        mod fan_out;
        mod hello;
        mod pipeline;
        mod rewind;
        mod sensor;
        mod typed;
    }
}

/// The `pipeline` examples start their other stages as `--exact pipeline`, which is their name in a binary of their own.
#[test]
fn pipeline() {
    if std::env::var_os("STAGE").is_some() {
        let mut stage = std::process::Command::new(std::env::current_exe().unwrap());
        stage.args(["--exact", "examples::tokio::pipeline::pipeline", "--nocapture"]);
        assert!(stage.status().unwrap().success());
    }
}

/// The programs of the README. They keep their channels in the directory for temporary files, so a process with an empty
/// one runs them.
mod readme {
    macro_rules! programs {
        ($($name:ident $file:literal,)*) => {$(
            mod $name {
                include!($file);

                #[test]
                #[ignore = "run by readme::programs_succeed"]
                fn succeeds() {
                    main().unwrap();
                }
            }
        )*};
    }
    programs! {
        first "readme/first.rs",
        threads "readme/threads.rs",
        typed "readme/typed.rs",
        patterns "readme/patterns.rs",
        cursor "readme/cursor.rs",
    }

    #[test]
    fn programs_succeed() {
        let directory = tempfile::tempdir().unwrap();
        let output = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "readme::"])
            .env("TMPDIR", directory.path())
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success() && text.contains("5 passed"), "{text}");
    }
}
