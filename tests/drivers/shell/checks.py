"""Checks the shell against a secured node. The arguments are the command that runs `quorate`."""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from terminal import PROMPT, Terminal

SHELL = [*sys.argv[1:], "shell"]
ADDRESS, CA, USER, PASSWORD = (os.environ[f"QTEST_{name}"] for name in ["ADDRESS", "AUTHORITY", "USER", "PASSWORD"])
HOST = ADDRESS.split(":")[0]
DIRECTORY = tempfile.TemporaryDirectory()
HOME = Path(DIRECTORY.name)
BASE_ENVIRONMENT = {"HOME": str(HOME), "PATH": os.environ["PATH"], "TERM": "xterm", "EDITOR": "sed -i s/101/102/"}
ENVIRONMENT = BASE_ENVIRONMENT | {"PAGER": ""}
CONFIG = f"""default_connection = "test"
[connections.test]
host = "{ADDRESS}"
username = "{USER}"
password = "{PASSWORD}"
tls_ca = "{CA}"
request_timeout = 60
connect_timeout = 60
"""
ONE_ROW = "SELECT item FROM shop.carts WHERE user = 'ada' AND item = 101"


def write(name, text, mode=0o600):
    path = HOME / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(mode)
    return path


def script(*arguments, code=0, **variables):
    result = subprocess.run(
        [*SHELL, *arguments], env=ENVIRONMENT | variables, input="", capture_output=True, text=True, check=False
    )
    output = result.stdout + result.stderr
    assert result.returncode == code and PASSWORD not in output, f"{arguments}: {result.returncode}: {output}"
    return output


def check_scripts():
    inserts = "".join(f"INSERT INTO carts (user, item) VALUES (:'who', {item});" for item in range(100, 220))
    statements = [
        "CREATE KEYSPACE shop WITH replication = {'class': 'NetworkTopologyStrategy', 'dc1': 1}",
        "USE shop -- a comment does not hide the next argument",
        'CREATE TABLE carts (user text, item int, "Note" text, PRIMARY KEY (user, item))',
        f"BEGIN BATCH {inserts} APPLY BATCH",
    ]
    script("@test", "--define", "who=ada", *(f"--execute={statement}" for statement in statements))
    assert script("@test", "-e", "SELECT * FORM t", code=2) == (
        "<stdin>:1:SyntaxException: line 1:9 mismatched input 'FORM' expecting K_FROM (SELECT * [FORM] t)\n"
    )
    output = script("@test", "--errors=readable", "-e", "USE shop", "-e", "SELEC 1", "-e", ONE_ROW, code=2)
    assert output.startswith("<-e 2>:1:") and output.endswith("Did you mean SELECT?\n"), output
    assert script("@test", "-e", ONE_ROW, "-e", "WATCH 1ms 2").count("(1 rows)") == 3
    assert "use --tls-ca" in script("--ssl", code=2)
    assert "use --host" in script("-h", HOST, "-e", ONE_ROW, code=2)
    assert "carts" in script("@test", "-e", "\\dt shop.*")
    assert "CREATE TABLE shop.carts" in script("@test", "-e", "\\d shop.carts")
    assert script("@test", "-e", "\\dt+ shop.*") == script("@test", "-e", "\\dt shop.*")
    count = "SELECT count(*) FROM shop.carts WHERE user = 'ada' \\gset"
    assert script("@test", "-e", count, "-e", "\\echo :count rows") == "120 rows\n"
    assert "begins a comment" in script("@test", "-e", "DEFINE url = http://host", code=2)
    output = script("@test", "-f", write("two.cql", f"{ONE_ROW}\\G\n{ONE_ROW};\n"))
    assert output.count("@ Row 1") == 1 and output.count("(1 rows)") == 2, output


def check_connections():
    other = {"QUORATE_HOST": f"{HOST}:9042", "QUORATE_USERNAME": "other", "QUORATE_PASSWORD": "other"}
    assert ADDRESS in script("--connection", "test", "-e", "SHOW HOST", **other)
    assert "other needs a password" in script("@test", "-u", "other", code=1)
    assert "its connections: test" in script("@tset", code=1)
    assert "chmod 600" in script("--config", write("open.toml", CONFIG, 0o644), code=1)
    assert "bad.toml:5:" in script("--config", write("bad.toml", CONFIG.replace(f'"{PASSWORD}"', PASSWORD)), code=1)
    misnamed = write("misnamed.toml", CONFIG + 'tls_server_name = "other.invalid"')
    assert "not valid for name" in script("--config", misnamed, "-e", ONE_ROW, code=1)
    script("--config", misnamed, "--tls-server-name", HOST, "-e", ONE_ROW)
    write("secret", PASSWORD + "\n")
    indirect = write("indirect.toml", CONFIG.replace(f'password = "{PASSWORD}"', 'password_file = "secret"'), 0o644)
    script("--config", indirect, "-e", ONE_ROW)
    # A host on the command line gets nothing of the default connection.
    assert "log in" in script("--config", indirect, ADDRESS, "--tls-ca", CA, "-e", ONE_ROW, code=1)


def check_cqlshrc():
    write(".cassandra/credentials", f"[PlainTextAuthProvider]\nusername = {USER}\npassword = {PASSWORD}\n")
    cqlshrc = write(
        ".cassandra/cqlshrc",
        f"; comment\n[connection]\nhostname = {HOST}\nport = 9042\nssl = true\ntimeout = 60\n"
        f"[authentication]\nkeyspace: shop\n[ssl]\ncertfile = {CA}\n",
    )
    script("--cqlshrc", cqlshrc, "-e", "SELECT * FROM carts LIMIT 1")
    # The node refuses plaintext, so each of these has found its CA.
    by_host = write(
        ".cassandra/by_host", f"[connection]\nhostname = {HOST}\ntimeout = 60\n[certfiles]\n{HOST} = {CA}\n"
    )
    script("--cqlshrc", by_host, "-e", ONE_ROW, QUORATE_HOST="other.invalid")
    script("--cqlshrc", by_host, "--host", ADDRESS, "-e", ONE_ROW)
    without_ca = write(".cassandra/without_ca", f"[connection]\nhostname = {HOST}\ntimeout = 60\n")
    script("--cqlshrc", without_ca, "-e", ONE_ROW, SSL_CERTFILE=CA)
    assert "without a CA" in script("--cqlshrc", by_host, "--host", "other.invalid", "-e", ONE_ROW, code=1)
    assert "TLS is required" in script(HOST, "-e", ONE_ROW, code=1)
    with Terminal([*SHELL, HOST], ENVIRONMENT) as shell:
        assert "cqlsh's settings" in shell.expect(PROMPT)
        shell.run("SELECT * FROM carts LIMIT 1;", "(1 rows)")


def check_errors(shell):
    shell.run("SELECT * FROM carts;", "Did you mean shop.carts?")
    shell.run("\\c shop")
    shell.run("SELECT * FORM carts;", "Line 1: SELECT * FORM carts\n                 ^^^^\nHint: Did you mean FROM?")
    for statement, suggestion in [
        ("SELECT itme FROM carts", "item"),
        ("SELECT Note FROM carts", '"Note"'),
        ("SELECT * FROM cart", "carts"),
        ("DESCRIBE TABLE cart", "carts"),
        ("\\d cart", "carts"),
        ("SELECT * FROM shpo.carts", "shop"),
        ("USE shpo", "shop"),
        ("SELECT cuont(item) FROM carts", "count"),
        ("CREATE TABLE t (a integer PRIMARY KEY)", "int"),
        ("ALTER TABLE carts WITH coment = ''", "comment"),
    ]:
        shell.run(f"{statement};", f"^\nHint: Did you mean {suggestion}?")


def check_completion(shell):
    shell.run("SEL\t* \tca\tWH\tus\t= 'ada' LI\t1;", "(1 rows)")
    shell.run("SELECT it\tFROM carts LIMIT 1;", "(1 rows)")
    shell.run("ALTER KEYSPACE sh\t\trep\t\t\t'N\t, 'd\t1};")
    shell.run("HISTORY 2", "shop WITH replication = {'class': 'NetworkTopologyStrategy' , 'dc1': 1};")
    options = re.findall(r"AND (\w+ =)", shell.run("DESCRIBE carts"))
    shell.type("ALTER TABLE carts WITH \t\t")
    offered = shell.expect("\n") + shell.expect("shop> ")
    assert options and all(option in offered for option in options), offered
    shell.interrupt()


def check_habits(shell):
    shell.run("\\dt", "carts")
    shell.run("\\d+ carts", "CREATE TABLE shop.carts")
    # The shell knows every default option of the node.
    assert " = " not in shell.run("\\d carts", '"Note"  text', "Primary key: (user, item)")
    assert re.search(r"shop +carts +1 +[\d.]+ (bytes|KiB)", shell.run("\\dt+", "from 1 of 1 nodes"))
    shell.run("\\! echo $((6 * 7)); exit 3", "42\n", "the command failed")
    shell.run("HELP CDC", "quorate changes")
    shell.run("\\di", "index_name")
    shell.run("show databases\\G", "shop")
    shell.run("SHOW TABLES FROM shop;", "carts")
    shell.run("\\z", "Type \\? for a list")
    shell.run(f"{ONE_ROW}\\G", "@ Row 1")
    shell.run("\\timing")
    shell.run("\\set n 105")
    assert "@ Row" not in shell.run(ONE_ROW.replace("101", ":n;"), "105", "Time: ")
    shell.run("\\timing", "Disabled")


def check_unfinished_input(shell):
    shell.run("BEGIN TRANSACTION;", "Nothing is sent until")
    shell.run("COMMIT;", "End it with COMMIT TRANSACTION;")
    shell.run("ROLLBACK;", "discarded")
    shell.run(f"{ONE_ROW}; SELEC 1; {ONE_ROW}; {ONE_ROW};", "(1 rows)", "Skipped the remaining 2 statements")
    # Some terminals paste lines as if they were typed at once.
    shell.run("\\echo first\r\\echo second", "first")
    assert "second" in shell.expect(PROMPT)


def check_confirmation(shell):
    shell.run("CREATE TABLE old (k int PRIMARY KEY);")
    shell.run("DROP TABLE old;", "About to run")
    shell.run("", "The statement was not run")
    shell.run("SELECT * FROM old;", "(0 rows)")
    shell.run("DROP TABLE old;", "About to run")
    shell.run("y")
    assert "(0 rows)" not in shell.run("SELECT * FROM old;")


def check_interrupted_copy():
    rows = write("rows.csv", "".join(f"{key},{'x' if key % 50 == 7 else key}\n" for key in range(20000)))
    errors = HOME / "rows.err"
    script("@test", "-e", "CREATE TABLE shop.loaded (k int PRIMARY KEY, v int)")
    options = f"ERRFILE = '{errors}' AND INGESTRATE = 100 AND MAXPARSEERRORS = 1000"
    copy = f"COPY shop.loaded (k, v) FROM '{rows}' WITH {options}"

    def interrupt(shell):
        shell.expect(" failed, ")
        shell.type("\x03")
        for text in ["rows imported", "rows.err", "RESUME = TRUE"]:
            shell.expect(text)

    with Terminal([*SHELL, "@test"], ENVIRONMENT) as shell:
        shell.expect(PROMPT)
        shell.type(f"{copy};\r")
        interrupt(shell)
        shell.expect(PROMPT)
        shell.run(f"{ONE_ROW};", "(1 rows)")
    with Terminal([*SHELL, "@test", "-e", copy], ENVIRONMENT) as shell:
        interrupt(shell)
        assert shell.exit_code() == 130


def check_default_pager():
    write("bin/less", "#!/bin/sh\nexec sed s/^/paged/\n", 0o700)
    with Terminal(SHELL, BASE_ENVIRONMENT | {"PATH": f"{HOME}/bin:{os.environ['PATH']}"}) as shell:
        shell.expect(PROMPT)
        shell.run("SELECT * FROM shop.carts;", "paged(120 rows)")


def check_editor_and_watch(shell):
    for lines in [[f"{ONE_ROW};", "EDIT", ""], [ONE_ROW, "\\e", ";"]]:
        assert "102" in [shell.run(line) for line in lines][-1]
    assert shell.run(f"{ONE_ROW} \\watch 0.05 2").count("(1 rows)") == 2
    shell.type(f"{ONE_ROW} \\watch 0.05\r")
    for _ in range(3):
        shell.expect("(1 rows)")
    shell.interrupt()
    shell.run("DELETE FROM carts WHERE user = 'bob';")
    shell.run("WATCH", "must be a SELECT")


def check_pager(shell):
    shell.run("PAGER 'sed s/^/paged/'")
    assert "paged" not in shell.run(f"{ONE_ROW};", "(1 rows)")
    shell.run("SELECT * FROM carts;", "paged(120 rows)")
    # This result is larger than a pipe's buffer.
    shell.run("PAGER head -n 3")
    assert "cannot write" not in shell.run(f"SELECT (text)'{'x' * 900}' AS wide FROM carts\\G")
    shell.run("PAGER 'trap \"\" INT; echo started; read key </dev/tty; echo got $key'")
    shell.type("SELECT * FROM carts LIMIT 50;\r")
    shell.expect("started")
    shell.type("\x03")
    shell.run("q", "got q")
    shell.run("PAGER no-such-pager")
    shell.run("SELECT * FROM carts;", "use PAGER OFF")
    shell.run("PAGER OFF")
    shell.run(f"SOURCE '{write('pager.cql', 'PAGER cat')}'", "only at the prompt")


def check_receipts(shell):
    shell.run("RECEIPT ON")
    output = shell.run("DELETE FROM carts WHERE user = 'bob';", "\nsummary ", "at QUORUM or LOCAL_QUORUM\n")
    assert re.search("choose replicas.*send to replicas.*wait for replicas.*reply", output), output


def check_terminal():
    with Terminal(SHELL, ENVIRONMENT) as shell:
        assert "Using the connection 'test'" in shell.expect(PROMPT)
        check_errors(shell)
        check_completion(shell)
        check_habits(shell)
        check_unfinished_input(shell)
        check_confirmation(shell)
        check_editor_and_watch(shell)
        check_pager(shell)
        check_receipts(shell)
        shell.run("SELECT")
        shell.type("\\q\r")
        assert shell.exit_code() == 0


with DIRECTORY:
    write(".config/quorate/shell.toml", CONFIG)
    check_scripts()
    check_connections()
    check_terminal()
    check_interrupted_copy()
    check_default_pager()
    check_cqlshrc()
print("done")
