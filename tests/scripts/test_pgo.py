"""Tests when scripts/pgo.sh records a profile, with fakes for the compilers."""

from toy_project import ToyProject

FAKES = {
    "scripts/setup.sh": "",
    "crates/io/storage/rocksdb/library.sh": "",
    "scripts/portable.sh": 'shift; CXX=portable-c++ exec "$@"',
    "fakes/uname": "echo x86_64",
    "fakes/c++": "echo 12",
    "fakes/portable-c++": "echo 14",
    "fakes/rustc": 'case $1 in -vV) echo "LLVM version: 0.1" ;; *) echo fake ;; esac',
    "fakes/llvm-profdata-0": 'cp "$4" "$3"',
    "fakes/cargo": """
[ "$1" != tree ] || cat dependencies
[ "$1" = bench ] || exit 0
echo trained
mkdir -p "$CARGO_TARGET_DIR/pgo/raw" "$CARGO_TARGET_DIR/pgo/rocksdb"
tee "$CARGO_TARGET_DIR/pgo/raw/1.profraw" <crates/source >"$CARGO_TARGET_DIR/pgo/rocksdb/1.gcda"
""",
}


class Profile(ToyProject):
    def setUp(self):
        super().setUp()
        for name, script in FAKES.items():
            self.write(name, f"#!/bin/sh\n{script}\n")
            (self.checkout / name).chmod(0o755)
        for name in ("dependencies", "crates/source", "proto/a", "benches/training.rs", "benches/src/a"):
            self.write(name, "first\n")
        self.environment["PATH"] = f"{self.checkout}/fakes:{self.environment['PATH']}"

    def build(self, status=0):
        """Returns the words of the training, if there was one, and of the two profiles that the build gets."""
        script = 'cat "${QUORATE_ROCKSDB_PGO#use:}/1.gcda" "$CARGO_TARGET_DIR/pgo/quorate.profdata"'
        return self.run_command("scripts/env.sh", "scripts/pgo.sh", "sh", "-c", script, status=status).split()

    def test_profile_is_kept_until_the_source_changes(self):
        self.assertEqual(self.build(), ["trained", "first", "first"])
        self.commit()
        self.assertEqual(self.build(), ["first", "first"])
        self.write("crates/source", "second\n")
        self.assertEqual(self.build(), ["trained", "second", "second"])

    def test_profile_belongs_to_its_compiler(self):
        compiler = ["scripts/env.sh", "scripts/pgo.sh", "sh", "-c", '"${CXX:-c++}" -dumpversion']
        self.assertEqual(self.run_command(*compiler).split(), ["trained", "14"])
        self.environment["PORTABLE"] = "0"
        self.assertEqual(self.run_command(*compiler).split(), ["trained", "12"])

    def test_archive_serves_another_machine_until_the_dependencies_change(self):
        self.environment["PGO_PROFILE"] = str(self.folder / "profile.tar.zst")
        self.assertEqual(self.build(), ["trained", "first", "first"])
        self.environment["QUORATE_CACHE"] = str(self.folder / "other cache")
        self.write("crates/source", "second\n")
        self.write("Cargo.lock", "a dependency of the tests\n")
        self.assertEqual(self.build(), ["first", "first"])
        self.write("dependencies", "second\n")
        self.assertIn("for other compilers or dependencies", " ".join(self.build(status=1)))
        (self.folder / "profile.tar.zst").unlink()
        self.assertEqual(self.build(), ["trained", "second", "second"])
