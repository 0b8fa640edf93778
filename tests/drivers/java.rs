//! Tests a Java program that uses Apache's driver.

use crate::application;
use anyhow::Context;
use quorate_harness::tools::{run, with_cache_lock};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Maven project that lists the required jars.
const PROJECT: &str = "pom.xml";
/// The Maven goal that copies the dependencies to a directory, with a pinned version.
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";
/// The annotation processor that generates the classes of the driver's object mapper.
const MAPPER: &str = "com.datastax.oss.driver.internal.mapper.processor.MapperProcessor";

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/java")
}

/// Returns the program's class path. Fetches the jars on the first run, and compiles the classes on every
/// run.
pub(crate) fn class_path() -> anyhow::Result<String> {
    with_cache_lock("java-driver", |kept| {
        run(Command::new("javac").arg("-version"))?;
        let jars = kept.join("jars");
        let project = kept.join(PROJECT);
        let wanted = std::fs::read(sources().join(PROJECT))?;
        if std::fs::read(&project).ok().as_ref() != Some(&wanted) {
            fetch(&jars)?;
            // Write this last, so that an interrupted fetch is repeated.
            std::fs::write(&project, &wanted)?;
        }
        let classes = kept.join("classes");
        let path = format!("{}/*:{}", jars.display(), classes.display());
        let mut compile = Command::new("javac");
        compile
            .args([
                "-cp",
                &path,
                "-encoding",
                "UTF-8",
                "-processor",
                MAPPER,
                "-d",
            ])
            .arg(classes);
        for source in std::fs::read_dir(sources())? {
            let source = source?.path();
            if source.extension().is_some_and(|kind| kind == "java") {
                compile.arg(source);
            }
        }
        run(&mut compile).context("the program does not compile")?;
        Ok(path)
    })
}

fn fetch(jars: &Path) -> anyhow::Result<()> {
    if jars.is_dir() {
        std::fs::remove_dir_all(jars)?;
    }
    let fetched = run(Command::new("mvn")
        .args(["-q", "-B", COPY])
        .arg(format!("-DoutputDirectory={}", jars.display()))
        .current_dir(sources()));
    fetched.map(|_| ())
}

/// Returns the command that runs the `main` method of `class`.
pub(crate) fn program(class: &str) -> anyhow::Result<Command> {
    let path = class_path()?;
    let mut command = Command::new("java");
    command.args(["-Xmx256m", "-cp", &path, class]);
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn java_driver_application_succeeds() -> anyhow::Result<()> {
    let command = program("Main")?;
    application::check_program(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn java_driver_connects_with_tls_and_password() -> anyhow::Result<()> {
    let command = program("Secured")?;
    application::check_secured(command)
}
