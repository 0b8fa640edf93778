"""Tests scripts/mirror.sh."""

import shutil

from toy_project import ToyProject


class Mirror(ToyProject):
    def in_mirror(self, script, status=0):
        return self.run_command("scripts/mirror.sh", "bash", "-c", script, status=status)

    def test_new_clone_rewrites_only_the_files_that_differ(self):
        for name in ("same", "changed", "deleted"):
            self.write(name, "old")
        self.commit()
        self.in_mirror("touch --date @1000 same changed")
        self.switch_to_new_clone()
        self.write("changed", "new")
        self.write("added", "new")
        self.write("ignored", "new")
        (self.checkout / "deleted").unlink()
        self.assertEqual(self.in_mirror("find same changed ! -newermt @1000"), "same\n")
        self.assertEqual(self.in_mirror("cat changed added; test ! -e deleted -a ! -e ignored"), "newnew")

    def test_file_that_returns_to_an_older_content_is_new(self):
        self.write("file", "old")
        self.commit()
        self.write("file", "new")
        self.in_mirror("touch --date @1000 file")
        self.switch_to_new_clone()
        self.run_command("touch", "--date", "@500", "file")
        self.assertEqual(self.in_mirror("find file -newermt @1000; cat file"), "file\nold")

    def test_changes_of_a_failed_command_reach_the_checkout(self):
        self.write("changed", "old\n")
        self.in_mirror(r"printf 'a \r\n\n' >changed; printf '\0\377' >added; exit 3", status=3)
        self.assertEqual((self.checkout / "changed").read_bytes(), b"a \r\n\n")
        self.assertEqual((self.checkout / "added").read_bytes(), b"\0\xff")

    def test_edit_in_the_checkout_wins_over_the_command(self):
        self.write("file", "old\n")
        output = self.in_mirror('echo command | tee file >other; echo editor >"$OUTSIDE/checkout/file"', status=1)
        self.assertIn("file has changed in the checkout too", output)
        kept = self.in_mirror('cat file other "$QUORATE_CACHE/tree.state/conflicts/file"')
        self.assertEqual(kept.split(), ["editor", "command", "command"])

    def test_second_command_sees_edits_and_keeps_the_output_of_the_first(self):
        first = self.start(
            "scripts/mirror.sh", "bash", "-c", "echo >>Makefile; echo started; read -r; echo end >>Makefile"
        )
        self.assertEqual(first.stdout.readline(), "started\n")
        self.write("file", "new")
        self.assertEqual(self.in_mirror("cat file"), "new")
        self.assertEqual((first.communicate("\n")[0], first.returncode), ("", 0))
        self.assertTrue((self.checkout / "Makefile").read_text().endswith("\n\nend\n"))

    def test_tracked_files_are_mirrored_although_a_pattern_ignores_them(self):
        self.write("ignored", "a")
        self.write("fixture.gz", "b")
        self.run_command("git", "add", "--force", "ignored", "fixture.gz")
        (self.folder / ".config/git").mkdir(parents=True)
        (self.folder / ".config/git/ignore").write_text("*.gz\n")
        self.assertEqual(self.in_mirror("cat ignored fixture.gz"), "ab")

    def test_old_contents_are_not_kept(self):
        counts = set()
        for content in "abc":
            self.write("file", content)
            counts.add(self.in_mirror('find "$QUORATE_CACHE/tree.state/git/objects" -type f | wc -l'))
        self.assertEqual(len(counts), 1)

    def test_other_checkout_waits_but_the_same_does_not(self):
        self.write("file", "first\n")
        self.commit()
        first = self.start("scripts/mirror.sh", "bash", "-c", "echo started; read -r; cat file")
        self.assertEqual(first.stdout.readline(), "started\n")
        self.in_mirror("scripts/mirror.sh true")
        self.switch_to_new_clone()
        self.write("file", "second\n")
        second = self.start("scripts/mirror.sh", "cat", "file")
        self.assertIn("waiting for a command", second.stdout.readline())
        self.assertEqual(first.communicate("\n")[0], "first\n")
        self.assertEqual(second.stdout.read(), "second\n")

    def test_command_sees_the_commit_and_the_directory(self):
        commit = self.commit()
        script = "cd scripts && ./mirror.sh sh -c 'basename \"$PWD\"; echo $QUORATE_COMMIT; git rev-parse HEAD'"
        self.assertEqual(self.run_command("sh", "-c", script).split(), ["scripts", commit[:8], commit])

    def test_source_archive_needs_no_repository(self):
        shutil.rmtree(self.checkout / ".git")
        self.assertEqual(self.in_mirror("test -f Cargo.toml && echo $QUORATE_COMMIT"), "unknown\n")

    def test_damage_to_the_mirror_does_not_reach_the_checkout(self):
        self.in_mirror("true")
        (self.folder / "cache/tree/Cargo.toml").unlink()
        self.in_mirror("test -f Cargo.toml")
        shutil.rmtree(self.folder / "cache/tree")
        self.in_mirror("test -f Cargo.toml")
        self.in_mirror('rm -r "$QUORATE_CACHE"/tree/*')
        (self.folder / "cache/tree/Cargo.toml").write_text("")
        self.in_mirror("test -s Cargo.toml")
        self.assertEqual(self.run_command("git", "status", "--porcelain"), "")
