//! The flights of the demo (`scripts/demo`): 336,776 rows of 19 columns.

use anyhow::Context;
use quorate_client::Value;
use std::io::BufReader;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

/// The statement that creates the table.
pub const TABLE: &str = "CREATE TABLE bench.flights (
  year int, month int, day int, dep_time int, sched_dep_time int, dep_delay int, arr_time int,
  sched_arr_time int, arr_delay int, carrier text, flight int, tailnum text, origin text, dest text,
  air_time int, distance int, hour int, minute int, time_hour timestamp,
  PRIMARY KEY ((origin, month, day), time_hour, carrier, flight))";

/// The statement that inserts one flight.
pub const INSERT: &str = "INSERT INTO bench.flights (year, month, day, dep_time, sched_dep_time,
  dep_delay, arr_time, sched_arr_time, arr_delay, carrier, flight, tailnum, origin, dest, air_time,
  distance, hour, minute, time_hour) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)";

/// An iterator over the flights, as values for [`INSERT`].
pub struct Flights {
    gzip: Child,
    rows: csv::StringRecordsIntoIter<BufReader<ChildStdout>>,
}

impl Flights {
    /// Opens the data set, decompressing it with `gzip`.
    ///
    /// # Errors
    /// When `gzip` cannot be run.
    pub fn open() -> anyhow::Result<Self> {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../scripts/demo/flights.csv.gz");
        let mut gzip = Command::new("gzip")
            .arg("-dc")
            .arg(path)
            .stdout(Stdio::piped())
            .spawn()
            .context("gzip cannot be run")?;
        let text = gzip.stdout.take().context("gzip has no output")?;
        let rows = csv::Reader::from_reader(BufReader::new(text)).into_records();
        Ok(Self { gzip, rows })
    }
}

impl Iterator for Flights {
    type Item = anyhow::Result<Vec<Value>>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.rows.next()?;
        Some(
            row.map_err(Into::into)
                .map(|row| row.iter().map(value).collect()),
        )
    }
}

impl Drop for Flights {
    fn drop(&mut self) {
        // Stop `gzip` if it is still running. An error only means that it has already exited.
        drop(self.gzip.kill());
        drop(self.gzip.wait());
    }
}

fn value(field: &str) -> Value {
    match field {
        "NA" => Value::Unset,
        number if number.parse::<i32>().is_ok() => Value::from(number.parse::<i32>().ok()),
        text => Value::from(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_field_becomes_integer_text_or_unset() {
        assert_eq!(value("-7"), Value::Integer(-7));
        assert_eq!(value("N14228"), Value::Text("N14228".to_owned()));
        assert_eq!(value("NA"), Value::Unset);
    }
}
