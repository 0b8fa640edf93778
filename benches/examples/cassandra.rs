//! Runs one node of Apache Cassandra until standard input ends, and prints its address when it accepts connections.

use quorate_benches::cassandra::Cassandra;
use std::io;
use std::io::Write;

fn main() -> anyhow::Result<()> {
    let _cassandra = Cassandra::start(&[])?;
    writeln!(io::stdout(), "{}", Cassandra::address())?;
    io::copy(&mut io::stdin(), &mut io::sink())?;
    Ok(())
}
