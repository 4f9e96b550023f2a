//! Values that are refused, by their schema: asked of the stock kube-apiserver.
use super::*;

/// What is wrong with one value of `spec.v`, by the schema of `v`.
fn wrong(v: Value, value: Value) -> Vec<String> {
    told(&validate(
        &spec(json!({"v": v})),
        &object(json!({"v": value})),
        "",
        Formats::Known,
    ))
}

#[test]
fn values_are_refused_in_upstreams_words() {
    for (schema, value, expected) in [
        (json!({"type": "string"}), json!("a"), &[][..]),
        (
            json!({"type": "string"}),
            json!(1),
            &["TypeInvalid|spec.v|Invalid value: \"integer\": spec.v in body must be of type string: \"integer\""],
        ),
        (
            json!({"type": "integer"}),
            json!(null),
            &["TypeInvalid|spec.v|Invalid value: \"null\": spec.v in body must be of type integer: \"null\""],
        ),
        (json!({"type": "integer", "nullable": true}), json!(null), &[]),
        (json!({"type": "integer"}), json!(1.0), &[]),
        (
            json!({"type": "integer"}),
            json!(1.5),
            &["TypeInvalid|spec.v|Invalid value: \"number\": spec.v in body must be of type integer: \"number\""],
        ),
        (json!({"type": "number"}), json!(1), &[]),
        (
            json!({"x-kubernetes-int-or-string": true}),
            json!(true),
            &[
                "TypeInvalid|spec.v|Invalid value: \"boolean\": spec.v in body must be of type integer,string: \"boolean\"",
            ],
        ),
        (
            json!({"type": "string", "enum": ["a", "b"]}),
            json!("c"),
            &["NotSupported|spec.v|Unsupported value: \"c\": supported values: \"a\", \"b\""],
        ),
        (json!({"type": "integer", "enum": [1, 2.0]}), json!(2), &[]),
        (
            json!({"type": "string", "maxLength": 2}),
            json!("äöü"),
            &["TooLong|spec.v|Too long: may not be more than 2 bytes"],
        ),
        (json!({"type": "string", "maxLength": 3}), json!("äöü"), &[]),
        (
            json!({"type": "string", "minLength": 2, "pattern": "^b"}),
            json!("a"),
            &["Invalid|spec.v|Invalid value: \"a\": spec.v in body should be at least 2 chars long"],
        ),
        (
            json!({"type": "string", "pattern": "^b"}),
            json!("a"),
            &["Invalid|spec.v|Invalid value: \"a\": spec.v in body should match '^b'"],
        ),
        (
            json!({"type": "integer", "minimum": 2, "multipleOf": 2}),
            json!(1),
            &[
                "Invalid|spec.v|Invalid value: 1: spec.v in body should be a multiple of 2",
                "Invalid|spec.v|Invalid value: 1: spec.v in body should be greater than or equal to 2",
            ],
        ),
        (
            json!({"type": "number", "maximum": 2.5, "exclusiveMaximum": true}),
            json!(2.5),
            &["Invalid|spec.v|Invalid value: 2.5: spec.v in body should be less than 2.5"],
        ),
        (
            json!({"type": "array", "maxItems": 1, "items": {"type": "string"}}),
            json!(["a", 1]),
            &[
                "TypeInvalid|spec.v[1]|Invalid value: \"integer\": spec.v[1] in body must be of type string: \"integer\"",
                "TooMany|spec.v|Too many: 2: must have at most 1 item",
            ],
        ),
        (
            json!({"type": "array", "minItems": 1, "items": {"type": "string"}}),
            json!([]),
            &["Invalid|spec.v|Invalid value: 0: spec.v in body should have at least 1 items"],
        ),
        (
            json!({"type": "object", "maxProperties": 1, "additionalProperties": {"type": "string"}}),
            json!({"a": "b", "c": 1}),
            &[
                "TooMany|spec.v|Too many: 2: must have at most 1 item",
                "TypeInvalid|spec.v.c|Invalid value: \"integer\": spec.v.c in body must be of type string: \"integer\"",
            ],
        ),
        (
            json!({"type": "object", "minProperties": 1, "required": ["a"]}),
            json!({}),
            &[
                "Invalid|spec.v|Invalid value: 0: spec.v in body should have at least 1 properties",
                "Required|spec.v.a|Required value",
            ],
        ),
        (
            json!({"type": "string", "format": "ipv4"}),
            json!("x"),
            &["TypeInvalid|spec.v|Invalid value: \"x\": spec.v in body must be of type ipv4: \"x\""],
        ),
        (
            json!({"type": "integer", "format": "int32"}),
            json!(5_000_000_000_i64),
            &[],
        ),
        (
            json!({"type": "integer", "anyOf": [{"minimum": 5}, {"maximum": 1}]}),
            json!(3),
            &[
                "Invalid|<nil>|Invalid value: \"\": \"spec.v\" must validate at least one schema (anyOf)",
                "Invalid|spec.v|Invalid value: 3: spec.v in body should be greater than or equal to 5",
            ],
        ),
        (
            json!({"type": "object", "oneOf": [{"required": ["a"]}, {"required": ["b"]}],
                "properties": {"a": {"type": "string"}, "b": {"type": "string"}}}),
            json!({"a": "", "b": ""}),
            &[
                "Invalid|<nil>|Invalid value: \"\": \"spec.v\" must validate one and only one schema (oneOf). Found 2 valid alternatives",
            ],
        ),
        (
            json!({"type": "integer", "allOf": [{"minimum": 5}, {"maximum": 9}]}),
            json!(3),
            &[
                "Invalid|spec.v|Invalid value: 3: spec.v in body should be greater than or equal to 5",
                "Invalid|<nil>|Invalid value: \"\": \"spec.v\" must validate all the schemas (allOf)",
            ],
        ),
        (
            json!({"type": "integer", "not": {"minimum": 5}}),
            json!(5),
            &["Invalid|<nil>|Invalid value: \"\": \"spec.v\" must not validate the schema (not)"],
        ),
    ] {
        assert_eq!(wrong(schema.clone(), value.clone()), expected, "{schema} {value}");
    }
}

#[test]
fn old_errors_pass_where_nothing_changed() {
    let s = spec(json!({
        "a": {"type": "string", "maxLength": 1},
        "b": {"type": "string", "maxLength": 1},
        "map": {"type": "array", "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["k"],
            "items": {"type": "object", "properties": {"k": {"type": "string"}, "v": {"type": "string", "maxLength": 1}}}},
        "atomic": {"type": "array", "items": {"type": "string", "maxLength": 1}},
    }));
    let old = object(json!({"a": "long", "b": "x", "map": [{"k": "1", "v": "long"}, {"k": "2"}], "atomic": ["long"]}));
    let fields = |new: Value| -> Vec<String> {
        let errors = validate_update(&s, &object(new), &old, "", Formats::Known);
        errors.into_iter().map(|e| e.field).collect()
    };
    assert_eq!(fields(old["spec"].clone()), Vec::<String>::new());
    assert_eq!(fields(json!({"a": "long", "b": "long"})), ["spec.b"]);
    assert_eq!(fields(json!({"a": "longer"})), ["spec.a"]);
    assert_eq!(
        fields(json!({"map": [{"k": "2", "v": "long"}, {"k": "1", "v": "long"}]})),
        ["spec.map[0].v"],
        "items are found by their keys"
    );
    assert_eq!(fields(json!({"atomic": ["long"]})), Vec::<String>::new());
    assert_eq!(
        fields(json!({"atomic": ["long", "x"]})),
        ["spec.atomic[0]"],
        "a list without keys counts as a whole"
    );
}
