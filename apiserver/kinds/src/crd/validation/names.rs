//! The names of a kind, wanted and accepted ones.
use crate::field::{Errors, Field};
use crate::names;

pub(super) fn joined(field: &Field, before: &str, wrong: &[String], errors: &mut Errors) {
    if !field.text().is_empty() && !wrong.is_empty() {
        field.invalid(&format!("{before}{}", wrong.join(",")), errors);
    }
}

pub fn validate(all: &Field, errors: &mut Errors) {
    for key in ["plural", "singular"] {
        let name = all.at(key);
        joined(&name, "", &names::dns_1035_label(name.text()), errors);
    }
    for key in ["kind", "listKind"] {
        let name = all.at(key);
        let wrong = names::dns_1035_label(&name.text().to_lowercase());
        let before = "may have mixed case, but should otherwise match: ";
        joined(&name, before, &wrong, errors);
    }
    for key in ["shortNames", "categories"] {
        for name in all.at(key).items() {
            let wrong = names::dns_1035_label(name.text());
            if !wrong.is_empty() {
                name.invalid_as(&name.text().into(), &wrong.join(","), errors);
            }
        }
    }
    let (kind, list) = (all.at("kind").text(), all.at("listKind"));
    if !kind.is_empty() && kind == list.text() {
        list.invalid("kind and listKind may not be the same", errors);
    }
}
