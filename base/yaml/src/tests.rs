//! `apiserver/tests/api` compares the scalars with the stock server's.

use crate::tree::DEPTH_MAX;
use crate::*;
use serde_json::json;

fn read(text: &str) -> Result<Value, String> {
    parse(text.as_bytes()).map_err(|error| error.to_string())
}

const TYPED: &str = "[0644, 0o17, -0x1F, 0b11, 1_000, 089, 3.0, 1e3, .5, +1, 18446744073709551615, y, Off, ~, Null]";
const TEXTS: &str = "1:20 2001-01-01 0x 1e 1.2.3 - . _1 yEs inf +inf nan 1e999 0x+1 <<";

#[test]
fn scalars_have_the_types_of_yaml_1_1() {
    let typed = json!([
        420,
        15,
        -31,
        3,
        1000,
        89,
        3,
        1000,
        0.5,
        1,
        u64::MAX,
        true,
        false,
        null,
        null
    ]);
    assert_eq!(read(TYPED), Ok(typed));
    for text in TEXTS.split(' ').filter(|text| *text != "-") {
        assert_eq!(read(&format!("a: {text}")), Ok(json!({"a": text})));
    }
    assert_eq!(
        read("['1', !!str 2, !!int '3', !!binary aGk=, !own 4]"),
        Ok(json!(["1", "2", 3, "hi", "4"]))
    );
    assert_eq!(read("{1: a, on: b}"), Ok(json!({"1": "a", "true": "b"})));
    assert_eq!(parse_texts(b"[007, no, ~]"), Ok(json!(["007", "no", null])));
}

#[test]
fn a_text_that_looks_like_something_else_is_written_as_a_text() {
    let more = [
        ".inf",
        "",
        " a",
        "a: b",
        "a #b",
        "a\n",
        "\n a\n\n",
        "\u{85}",
        "\u{feff}a",
        "---",
        "0_",
        "-_1",
        "0X1f",
        "0B1",
        "1_0.0_1",
    ];
    for text in TYPED
        .trim_matches(['[', ']'])
        .split(", ")
        .chain(TEXTS.split(' '))
        .chain(more)
    {
        let value = json!({text: text, "list": [text]});
        assert_eq!(read(&to_string(&value).unwrap()), Ok(value));
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let text = "\u{feff}# comment\r\n---\r\na:\t\"ü\" \r\nb: [\r\n1]\r\n---\r\n{ not read";
    let utf16 = |order: fn(u16) -> [u8; 2]| Vec::from_iter(text.encode_utf16().flat_map(order));
    for bytes in [text.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(parse(&bytes), Ok(json!({"a": "ü", "b": [1]})));
    }
    assert_eq!(
        (read(""), read("# nothing\n"), read("a: 1\n---\n")),
        (Ok(json!(null)), Ok(json!(null)), Ok(json!({"a": 1})))
    );
}

#[test]
fn merges_and_repeated_keys() {
    let merged = read("a: &a {p: 1, q: 1}\nb: &b {p: 2, r: 2}\nc: {<<: [*a, *b], q: 3}").unwrap();
    assert_eq!(merged["c"], json!({"p": 1, "q": 3, "r": 2}));
    let document = parse_document(b"a: 1\na: 2").unwrap();
    assert_eq!(document.value, json!({"a": 2}));
    assert!(
        document
            .duplicate
            .unwrap()
            .to_string()
            .ends_with("line 2: key \"a\" already set in map")
    );
}

#[test]
fn an_error_has_its_place_and_quotes_nothing() {
    for broken in [
        "\"hunter2",
        "[hunter2",
        "hunter2: x",
        "!!int hunter2",
        "*hunter2",
        "!h!hunter2 x",
        "@hunter2",
        "\"\\hunter2\"",
        "|hunter2",
        "{[hunter2]: 1}",
    ] {
        let error = read(&format!("a: 1\ntoken: {broken}")).unwrap_err();
        assert!(
            error.contains("yaml: line 2, column ") && !error.contains("unter"),
            "{error}"
        );
    }
    assert!(
        parse(b"a: 1\nb: \xff")
            .unwrap_err()
            .to_string()
            .contains("line 2, column 4")
    );
}

#[test]
fn depth_and_aliases_are_bounded() {
    let nested = |levels: usize, inner: &str| format!("{}{inner}{}", "[".repeat(levels), "]".repeat(levels));
    assert!(read(&nested(DEPTH_MAX, "")).is_ok());
    let laughs: String = (1..40).map(|n| format!("- &a{n} [*a{0}, *a{0}]\n", n - 1)).collect();
    for text in [
        nested(100_000, ""),
        format!("{}x", "- ".repeat(100_000)),
        format!("- &a {}\n- {}", nested(100, ""), nested(100, "*a")),
        format!("- &a0 x\n{laughs}"),
        format!("- &a {}\n{}", "x".repeat(1 << 20), "- *a\n".repeat(100)),
        "&a [*a]".into(),
    ] {
        assert!(read(&text).is_err());
    }
}
