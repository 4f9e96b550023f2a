//! Seeded: random schemas, and random objects that partly fit them.
use super::*;
use proptest::prelude::*;

fn leaf() -> BoxedStrategy<Value> {
    prop_oneof![
        Just(json!({"type": "string"})),
        Just(json!({"type": "string", "default": "d", "maxLength": 3})),
        Just(json!({"type": "string", "nullable": true, "enum": ["a", "b"]})),
        Just(json!({"type": "integer", "default": 7, "minimum": 0})),
        Just(json!({"type": "boolean"})),
        Just(json!({"x-kubernetes-int-or-string": true, "anyOf": [{"type": "integer"}, {"type": "string"}]})),
        Just(json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})),
        Just(json!({"type": "object", "x-kubernetes-embedded-resource": true, "x-kubernetes-preserve-unknown-fields": true})),
    ]
    .boxed()
}

fn name() -> impl Strategy<Value = String> {
    prop::sample::select(vec!["a", "b", "c", "metadata", "kind"]).prop_map(str::to_owned)
}

fn schemas() -> BoxedStrategy<Value> {
    leaf()
        .prop_recursive(4, 24, 4, |inner| {
            let properties = prop::collection::btree_map(name(), inner.clone(), 0..4);
            prop_oneof![
                (properties, any::<bool>()).prop_map(|(p, has_default)| {
                    let mut out = json!({"type": "object", "properties": p});
                    if has_default {
                        out["default"] = json!({});
                    }
                    out
                }),
                inner
                    .clone()
                    .prop_map(|s| json!({"type": "object", "additionalProperties": s})),
                inner
                    .clone()
                    .prop_map(|s| json!({"type": "array", "items": s, "x-kubernetes-list-type": "set"})),
                inner.prop_map(|s| json!({"type": "array", "items": s, "maxItems": 2})),
            ]
        })
        .boxed()
}

fn objects() -> BoxedStrategy<Value> {
    prop_oneof![
        Just(json!(null)),
        Just(json!("a")),
        Just(json!("long text")),
        Just(json!(3)),
        Just(json!(-1.5)),
        Just(json!(true)),
    ]
    .prop_recursive(5, 32, 4, |inner| {
        prop_oneof![
            prop::collection::btree_map(name(), inner.clone(), 0..4).prop_map(|m| json!(m)),
            prop::collection::vec(inner, 0..3).prop_map(Value::Array),
        ]
    })
    .boxed()
}

fn read(s: &Schema, value: &mut Value) -> Vec<String> {
    let told = prune(s, value, false);
    drop_nulls(s, value);
    apply_defaults(s, value);
    told
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(7), cases: 512, ..ProptestConfig::default() })]

    /// Reading twice is reading once, and neither makes a valid value invalid.
    #[test]
    fn reading_settles(s in schemas(), value in objects()) {
        let s = schema(s);
        let was_valid = validate(&s, &value, "", Formats::Known).is_empty();
        let mut once = value;
        read(&s, &mut once);
        let mut twice = once.clone();
        prop_assert!(read(&s, &mut twice).is_empty());
        prop_assert_eq!(&twice, &once);
        if was_valid {
            let errors = validate(&s, &once, "", Formats::Known);
            prop_assert!(errors.is_empty(), "{:?}", told(&errors));
        }
        prop_assert!(validate_update(&s, &once, &once, "", Formats::Known).len() <= validate(&s, &once, "", Formats::Known).len());
        duplicates(&s, &once);
    }

    /// What is settled does not change, and what was read is settled.
    #[test]
    fn settled_objects_need_no_reading(s in schemas(), value in objects()) {
        let s = schema(json!({"type": "object", "properties": {"spec": s}}));
        let mut o = object(value);
        o["metadata"]["generation"] = json!(1);
        let is_settled_now = is_settled(&s, o.to_string().as_bytes());
        let mut read = o.clone();
        if read_stored(&s, &mut read).is_ok() {
            apply_defaults(&s, &mut read);
            prop_assert!(!is_settled_now || read == o, "{} became {}", o, read);
        }
    }

    /// Whatever a definition holds, reading it does not panic.
    #[test]
    fn any_json_may_be_a_schema(s in objects(), value in objects()) {
        if let Ok(mut s) = Schema::from_json(&s) {
            prune_defaults(&mut s);
            read(&s, &mut value.clone());
            validate(&s, &value, "", Formats::All);
        }
    }
}
