//! Tests valid modules, invalid ones, and ones that exceed the sandbox's limits.

use super::*;

const FUEL: u64 = 100_000;
const ALLOC: &str = r#"(func (export "alloc") (param i32) (result i32) i32.const 16)"#;
const ECHO: &str = "(i64.or (i64.shl (i64.extend_i32_u (local.get 0)) (i64.const 32)) (i64.extend_i32_u (local.get 1)))";

fn body(fields: &str) -> Arc<str> {
    let binary = wat::parse_str(format!("(module {fields})")).unwrap();
    STANDARD.encode(binary).into()
}

/// Builds a module with one page of memory and the function `f`.
fn module(code: &str, more: &str) -> Arc<str> {
    body(&format!(
        r#"{more} (memory (export "memory") 1) {ALLOC} (func $f (export "f") (param i32 i32) (result i64) {code})"#
    ))
}

fn run(module: &Arc<str>, input: &[u8]) -> Result<Vec<u8>, String> {
    let mut fuel = FUEL;
    let mut instance = Interpreter::default().start(module, "f", &mut fuel)?;
    instance.call(input, &mut fuel).map(<[u8]>::to_vec)
}

#[track_caller]
fn fails(module: &Arc<str>, why: &str) {
    let message = run(module, b"x").unwrap_err();
    assert!(message.contains(why), "{message}");
}

#[test]
fn function_receives_input_and_returns_output() {
    let echo = module(ECHO, "");
    assert_eq!(run(&echo, b"hello").unwrap(), b"hello");
    let (head, tail) = echo.split_at(10);
    let in_lines = format!("\n{head}\r\n {tail}\n").into();
    assert_eq!(run(&in_lines, b"").unwrap(), b"");
}

#[test]
fn invalid_modules_are_rejected() {
    fails(&"return 1;".into(), "not valid base64");
    fails(&"AAAA".into(), "module is invalid");
    fails(&body(ALLOC), "does not export `memory`");
    fails(&body(r#"(memory (export "memory") 1)"#), "`alloc");
    let other = format!(r#"(memory (export "memory") 1) {ALLOC} (func (export "f"))"#);
    fails(&body(&other), "`f(i32, i32) -> i64`");
    fails(&module("(i32.const 1)", ""), "module is invalid");
}

#[test]
fn modules_with_imports_are_rejected() {
    let clock = r#"(import "wasi_snapshot_preview1" "clock_time_get" (func))"#;
    assert!(
        run(&module(ECHO, clock), b"")
            .unwrap_err()
            .contains("imports"),
        "WA1"
    );
}

#[test]
fn instances_share_nothing() {
    let counts = "(i32.store8 (i32.const 0) (i32.add (i32.load8_u (i32.const 0)) (i32.const 1))) (i64.const 1)";
    let (sandbox, counts, mut fuel) = (Interpreter::default(), module(counts, ""), FUEL);
    for _ in 0..2 {
        let mut instance = sandbox.start(&counts, "f", &mut fuel).unwrap();
        assert_eq!(instance.call(b"", &mut fuel).unwrap(), [1], "WA1");
        assert_eq!(instance.call(b"", &mut fuel).unwrap(), [2]);
    }
}

#[test]
fn infinite_loops_run_out_of_fuel() {
    let endless = "(loop (br 0)) unreachable";
    let allocates = format!(
        r#"(memory (export "memory") 1) (func (export "alloc") (param i32) (result i32) {endless})
           (func (export "f") (param i32 i32) (result i64) {ECHO})"#
    );
    for module in [
        module(endless, ""),
        module("(return_call $f (i32.const 0) (i32.const 0))", ""),
        module(ECHO, &format!("(func $start {endless}) (start $start)")),
        body(&allocates),
    ] {
        let message = run(&module, b"").unwrap_err();
        assert!(message.contains("instruction limit"), "WA2: {message}");
    }
}

#[test]
fn clearing_memory_consumes_fuel() {
    let fill = "(memory.fill (i32.const 0) (i32.const 0) (i32.const 65536)) ".repeat(200);
    fails(&module(&format!("{fill} {ECHO}"), ""), "instruction limit");
    let mut fuel = FUEL;
    Interpreter::default()
        .start(&module(ECHO, ""), "f", &mut fuel)
        .unwrap();
    assert!(FUEL - fuel >= 8_192);
}

#[test]
fn traps_and_invalid_addresses_are_errors() {
    fails(&module("unreachable", ""), "unreachable");
    fails(&module("(i64.load (i32.const 70000))", ""), "out of bounds");
    fails(
        &module("(call $f (i32.const 0) (i32.const 0))", ""),
        "stack",
    );
    for place in ["-1", "70000", "0xffff00000002"] {
        fails(
            &module(&format!("(i64.const {place})"), ""),
            "outside of its memory",
        );
    }
    let message = run(&module(ECHO, ""), &vec![0; 70_000]).unwrap_err();
    assert!(message.contains("do not fit in memory"), "{message}");
}

#[test]
fn modules_memories_and_tables_are_bounded() {
    let large = format!(r#"(data "{}")"#, "x".repeat(MODULE_BYTES_MAX));
    fails(&module(ECHO, &large), "limit of 262144");
    let with = |pages: usize| {
        body(&format!(
            r#"(memory (export "memory") {pages}) {ALLOC} (func (export "f") (param i32 i32) (result i64)
                 (drop (memory.grow (i32.const 1))) {ECHO})"#
        ))
    };
    let (sandbox, mut fuel) = (Interpreter::default(), u64::MAX);
    let mut instance = sandbox.start(&with(255), "f", &mut fuel).unwrap();
    for _ in 0..3 {
        instance.call(b"", &mut fuel).unwrap();
        assert_eq!(instance.bytes(), MEMORY_BYTES_MAX, "WA3");
    }
    for module in [
        with(257),
        module(ECHO, "(memory 1)"),
        module(ECHO, "(table 10001 funcref)"),
        module(ECHO, "(table 1 funcref) (table 1 funcref)"),
    ] {
        assert!(sandbox.start(&module, "f", &mut fuel).is_err(), "WA3");
    }
}

#[test]
fn module_cache_is_bounded() {
    let sandbox = Interpreter::default();
    let start = |number: usize, bytes: usize| {
        let data = format!(r#"(data "{number}{}")"#, "x".repeat(bytes));
        sandbox
            .start(&module(ECHO, &data), "f", &mut FUEL.clone())
            .unwrap();
        sandbox.cache().len()
    };
    assert_eq!([start(0, 0), start(0, 0), start(1, 0)], [1, 1, 2]);
    assert_eq!(
        (0..100).map(|number| start(number, 0)).max(),
        Some(CACHED_MODULES_MAX),
        "WA3"
    );
    assert_eq!(
        (0..10)
            .map(|number| start(number, 240_000))
            .collect::<Vec<_>>()
            .pop(),
        Some(6),
        "WA3"
    );
}
