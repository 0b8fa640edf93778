#!/usr/bin/env python3
"""Lints the Python, JavaScript, Go and shell files, and the Java library, of the repository in the current directory.

Tests are linted; other files are also type-checked. Files listed in scripts/lint-exempt.txt and
the console's vendored libraries are skipped. The tools for a language are installed when there is a
file to check in that language.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent
EXEMPT = Path("scripts/lint-exempt.txt")
VENDORED = Path("crates/app/console/assets/vendor")
JAVA_LIBRARY = Path("clients/java")
DEFAULT_CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "quorate"
CACHE = Path(os.environ.get("QUORATE_CACHE", DEFAULT_CACHE))

PYTHON_TOOLS = ["ruff==0.17.9", "mypy==2.5.0"]
# The Python library is checked against the types of these.
PYTHON_TOOLS += ["pytest==9.2.0", "types-grpcio==1.86.1.20261226", "types-protobuf==7.37.0.20261227"]
NODE_TOOLS = ["eslint@10.17.0", "@eslint/js@10.0.1", "globals@17.16.0", "typescript@7.1.2", "@types/node@26.6.13"]
# The console is checked against the types of the versions in scripts/vendor-console.sh.
NODE_TOOLS += ["preact@10.29.8", "uplot@1.6.32"]
TYPESCRIPT_OPTIONS = {
    "checkJs": True,
    "module": "nodenext",
    "noEmit": True,
    "skipLibCheck": True,
    "strict": True,
    "target": "es2025",
    "types": ["node"],
}
ESLINT_CONFIG = """\
import js from "@eslint/js";
import globals from "globals";
const parsesHtml = "/^((inner|outer|insertAdjacent|dangerouslySetInner)HTML|setHTMLUnsafe|DOMParser|srcdoc)$/";
const textOnly = { selector: `[name=${parsesHtml}], Literal[value=${parsesHtml}]`, message: "Insert data as text." };
export default [js.configs.recommended, {
  languageOptions: { globals: { ...globals.node, ...globals.browser } },
  rules: { "no-restricted-syntax": ["error", textOnly] },
}];
"""

SUFFIXES = {
    ".py": "Python",
    ".js": "JavaScript",
    ".mjs": "JavaScript",
    ".cjs": "JavaScript",
    ".go": "Go",
    ".java": "Java",
    ".sh": "shell",
}
INTERPRETERS = {b"python": "Python", b"node": "JavaScript", b"bash": "shell", b"sh": "shell"}


def language_of(path: Path) -> str | None:
    """Returns the language of a file from its suffix or, if it has none, from its #! line."""
    if path.suffix:
        return SUFFIXES.get(path.suffix)
    with path.open("rb") as file:
        shebang = re.match(rb"#! *\S*/(?:env +(?:-\S+ +)*)?([a-z]+)", file.readline(200))
    return INTERPRETERS.get(shebang[1]) if shebang else None


def without_tests(files: list[Path]) -> list[Path]:
    """Returns the files that are type-checked."""
    return [path for path in files if "tests" not in path.parts]


def passes(*command: str | Path) -> bool:
    """Runs a checker, which prints its own findings."""
    return subprocess.run(command, check=False).returncode == 0


def install(name: str, packages: list[str], installer: Callable[[Path], None]) -> Path:
    """Returns a directory in the cache that holds these packages, and installs them if necessary."""
    directory = CACHE / name
    stamp = directory / "installed.json"
    if not stamp.is_file() or json.loads(stamp.read_text()) != packages:
        print(f"lint: installing {' '.join(packages)}", file=sys.stderr)
        directory.mkdir(parents=True, exist_ok=True)
        installer(directory)
        stamp.write_text(json.dumps(packages))
    return directory


def check_python(files: list[Path]) -> bool:
    def pip(directory: Path) -> None:
        subprocess.run([sys.executable, "-m", "venv", "--clear", directory], check=True)
        quiet = ["--quiet", "--disable-pip-version-check"]
        subprocess.run([directory / "bin/pip", "install", *quiet, *PYTHON_TOOLS], check=True)

    tools = install("lint-python", PYTHON_TOOLS, pip)
    ruff, options = tools / "bin/ruff", ["--quiet", "--no-cache", "--config", str(SCRIPTS / "ruff.toml")]
    results = [passes(ruff, "check", *options, *files), passes(ruff, "format", "--diff", *options, *files)]
    # One run for each directory: scripts in different directories may have the same name. Imported
    # files may be exempt, so errors in them are not reported.
    sources = without_tests(files)
    mypy = ["--strict", "--no-error-summary", "--follow-imports=silent", f"--cache-dir={tools / 'mypy-cache'}"]
    for directory in sorted({path.parent for path in sources}):
        results.append(passes(tools / "bin/mypy", *mypy, *(path for path in sources if path.parent == directory)))
    return all(results)


def check_javascript(files: list[Path]) -> bool:
    def npm(directory: Path) -> None:
        quiet = ["--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
        subprocess.run(["npm", "install", "--prefix", directory, *quiet, *NODE_TOOLS], check=True)

    subprocess.run([SCRIPTS / "setup.sh", "node"], check=True)
    tools = install("lint-node", NODE_TOOLS, npm)
    config, programs = tools / "eslint.config.mjs", tools / "node_modules/.bin"
    config.write_text(ESLINT_CONFIG)
    results = [passes(programs / "eslint", "--max-warnings=0", "--config", config, *files)]
    if sources := without_tests(files):
        declarations = sorted({found for path in sources for found in path.parent.glob("*.d.ts")})
        # Only a project file can name libraries outside the checkout.
        libraries = {"typeRoots": [f"{tools}/node_modules/@types"], "paths": {"*": [f"{tools}/node_modules/*"]}}
        checked = [str(path.resolve()) for path in sources + declarations]
        with tempfile.TemporaryDirectory() as project:
            settings = {"compilerOptions": TYPESCRIPT_OPTIONS | libraries, "files": checked}
            Path(project, "tsconfig.json").write_text(json.dumps(settings))
            results.append(passes(programs / "tsc", "--project", project))
    return all(results)


def check_go(files: list[Path]) -> bool:
    subprocess.run([SCRIPTS / "setup.sh", "go"], check=True)
    environment = os.environ | {"PATH": f"{CACHE / 'go/bin'}:{os.environ['PATH']}"}
    exempt = exempt_files()
    clean = True
    for package in sorted({path.parent for path in files}):
        command = ["go", "vet", "."]
        vet = subprocess.run(command, cwd=package, env=environment, capture_output=True, text=True, check=False)
        # go vet checks whole packages, so it also reports on the exempt files in them.
        lines = [line for line in vet.stderr.splitlines() if not line.startswith(("#", "go: downloading"))]
        findings = [line for line in lines if package / line.split(":")[0] not in exempt]
        if vet.returncode != 0 and (findings or not lines):
            print(f"go vet in {package}:", *findings, sep="\n")
            clean = False
    return clean


def check_java(files: list[Path]) -> bool:
    """Compiles the library and its tests with all warnings as errors. Tests compile the other Java files."""
    if not any(path.is_relative_to(JAVA_LIBRARY) for path in files):
        return True
    subprocess.run([SCRIPTS / "setup.sh", "java"], check=True)
    with tempfile.TemporaryDirectory() as output:
        return passes("mvn", "-q", "-B", "-f", JAVA_LIBRARY, f"-Dbuild.root={output}", "test-compile")


def check_shell(files: list[Path]) -> bool:
    subprocess.run([SCRIPTS / "setup.sh", "shellcheck"], check=True)
    return passes("shellcheck", *files)


CHECKS = {
    "Python": check_python,
    "JavaScript": check_javascript,
    "Go": check_go,
    "Java": check_java,
    "shell": check_shell,
}


def exempt_files() -> set[Path]:
    lines = EXEMPT.read_text().splitlines()
    return {Path(line) for line in lines if line and not line.startswith("#")}


def main() -> int:
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    present = {path for path in map(Path, listed.split("\0")) if path.is_file()}
    exempt = exempt_files()
    problems = [f"{EXEMPT} lists {path}, which does not exist" for path in sorted(exempt - present)]
    languages = {path: language_of(path) for path in sorted(present - exempt) if path.parent != VENDORED}
    for language, check in CHECKS.items():
        files = [path for path, found in languages.items() if found == language]
        if files and not check(files):
            problems.append(f"the {language} checks failed")
    for problem in problems:
        print(f"lint: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
