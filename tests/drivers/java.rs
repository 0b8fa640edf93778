//! A Java program with Apache's driver does its work.

use crate::application;
use crate::clients::alone;
use crate::clients::run;
use anyhow::Context;
use std::path::Path;
use std::path::PathBuf;
use std::process::Command;

/// What says which jars are needed.
const PROJECT: &str = "pom.xml";
/// Copies jars to a folder of one's choice; named with its version, as projects pin it.
const COPY: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies";
/// Writes the classes of the driver's object mapper while the program is compiled.
const MAPPER: &str = "com.datastax.oss.driver.internal.mapper.processor.MapperProcessor";

fn sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("drivers/java")
}

/// The class path of the program: jars fetched at the first run, classes compiled at each.
pub(crate) fn class_path() -> anyhow::Result<String> {
    alone("java-driver", |kept| {
        run(Command::new("javac").arg("-version"))?;
        let jars = kept.join("jars");
        let project = kept.join(PROJECT);
        let wanted = std::fs::read(sources().join(PROJECT))?;
        if std::fs::read(&project).ok().as_ref() != Some(&wanted) {
            fetch(&jars)?;
            // Last, so that a fetch that was interrupted is begun again.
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

/// One of our programs, by the class that has its `main`.
pub(crate) fn program(class: &str) -> anyhow::Result<Command> {
    let path = class_path()?;
    let mut command = Command::new("java");
    command.args(["-Xmx256m", "-cp", &path, class]);
    Ok(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn a_java_program_with_the_apache_driver_does_its_work() -> anyhow::Result<()> {
    let command = program("Main")?;
    application::works(command)
}

#[test]
#[ignore = "release tier: drivers"]
fn the_java_driver_speaks_tls_and_logs_in() -> anyhow::Result<()> {
    let command = program("Secured")?;
    application::gets_in(command)
}
