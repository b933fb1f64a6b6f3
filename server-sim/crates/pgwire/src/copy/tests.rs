//! Round trips and fuzzing. `tests/postgresql` compares the formats and options with PostgreSQL's.

use super::*;
use crate::backend::Column;
use crate::types::tests::{any_type, any_value, column, damage, repeat};
use crate::types::{PgType, Style};
use bytes::{Buf as _, BytesMut};
use hstreamdb_proto::sql_value::{Value, struct_codec};
use rand::prelude::*;

const MAX_ROW_BYTES: usize = 10_000;

fn options(text: &str) -> Options {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    let given = pairs.map(|(name, value)| (name.to_owned(), Argument::Text(value.to_owned())));
    Options::new(given.collect(), Direction::In).unwrap()
}

/// Returns all values as JSON, and the error that ended them.
fn read(options: &Options, columns: &[Column], data: &[u8], chunk: usize) -> (Vec<String>, Option<Error>) {
    let (mut reader, mut values) =
        (Reader::new(options, "t", columns, MAX_ROW_BYTES, Style::default()).unwrap(), Vec::new());
    let mut sink = |row: &[Value<'_>]| {
        values.extend(row.iter().map(Value::to_json));
        Ok(())
    };
    let fed = data.chunks(chunk).try_for_each(|chunk| reader.feed(chunk, &mut sink));
    let error = fed.and_then(|()| reader.finish(&mut sink)).err();
    (values, error)
}

#[test]
fn rows_read_back_and_chunks_do_not_matter_even_in_damaged_data() {
    repeat(|random| {
        let choices = [
            "",
            "delimiter=| null=nil header=on encoding=latin1",
            "format=csv",
            "format=csv delimiter=; quote=' escape=\\ null=N header=on",
            "format=binary",
        ];
        let options = options(choices.choose(random).unwrap());
        let columns = [column("a", PgType::TEXT), column("b", any_type(random))];
        let columns = &columns[..random.random_range(1..=2)];
        let (mut writer, mut out) =
            (Writer::new(&options, columns, Style::default()).unwrap(), BytesMut::new());
        let (mut values, mut data) = (Vec::new(), Vec::new());
        writer.begin(&mut out);
        for _ in 0..random.random_range(0..4) {
            let mut row = Vec::new();
            for column in columns {
                let value =
                    if random.random_bool(0.2) { Value::Null } else { any_value(random, column.pg_type) };
                struct_codec::write_field(&mut row, &column.name, &value).unwrap();
                values.push(value.to_json());
            }
            writer.row(&row, &mut out).unwrap();
        }
        writer.end(&mut out);
        while out.try_get_u8().is_ok() {
            let length = out.get_u32() as usize - 4;
            data.extend(out.split_to(length));
        }
        let chunk = random.random_range(1..9);
        assert_eq!(read(&options, columns, &data, chunk), (values, None), "{}", data.escape_ascii());

        damage(random, &mut data);
        let [whole, chunked] = [usize::MAX, chunk].map(|chunk| read(&options, columns, &data, chunk));
        assert_eq!(whole, chunked, "{}", data.escape_ascii());
    });
}

#[test]
fn errors_name_the_line_on_which_the_row_begins() {
    let columns = [column("a", PgType::TEXT), column("b", PgType::named("int4").unwrap())];
    for (rest, code, context) in [
        ("y,z\n", "22P02", "COPY t, line 3, column b: \"z\""),
        ("\"y,2\n\n", "22P04", "COPY t, line 3"),
        ("\\.\ny,2\n", "22P04", "COPY t, line 3"),
        (&"x".repeat(MAX_ROW_BYTES + 1), "54000", "COPY t, line 3"),
    ] {
        let data = format!("\u{feff}\"x\n\",1\n{rest}");
        let (values, error) = read(&options("format=csv"), &columns, data.as_bytes(), 2);
        let error = error.unwrap();
        assert_eq!(values, ["\"x\\n\"", "1"]);
        assert_eq!((error.code, error.context.as_deref()), (code, Some(context)));
    }
}
