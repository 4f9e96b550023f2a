//! The parts of admission policies that hold CEL. Every expression must compile.
use super::field::{Errors, Field};
use super::names;
use keelson_cel::admission::{Compiler, Purpose};
use std::collections::HashSet;

const ANNOTATIONS_MAX: usize = 20;
const REASONS: [&str; 3] = ["Forbidden", "Invalid", "RequestEntityTooLarge"];
const VALUE_EXPRESSION_BYTES_MAX: usize = 5 << 10;

/// Compiles an expression, unless it is blank.
pub fn compile(field: &Field, compiler: &Compiler, purpose: Purpose, errors: &mut Errors) {
    let source = field.text().trim();
    if !source.is_empty()
        && let Err(why) = compiler.compile(source, purpose).program
    {
        field.invalid_as(&source.into(), &why, errors);
    }
}

/// Checks the variables and declares them for later expressions.
pub fn variables(list: &Field, compiler: &mut Compiler, errors: &mut Errors) {
    for variable in list.items() {
        let (name, expression) = (variable.at("name"), variable.at("expression"));
        specified(&name, errors);
        if !name.text().trim().is_empty() && !is_identifier(name.text()) {
            name.invalid("must be a valid CEL identifier", errors);
        }
        specified(&expression, errors);
        if !expression.text().trim().is_empty()
            && let Some(why) = compiler.add_variable(name.text(), expression.text())
        {
            expression.invalid(&why, errors);
        }
    }
}

/// Names that need no escape are identifiers. So are those that need one only for a double underscore.
fn is_identifier(name: &str) -> bool {
    let plain = name.replace('_', "X");
    keelson_cel::decl::escape(&plain).is_some_and(|escaped| escaped == plain)
}

/// Checks the validations and audit annotations of the policy called `name`.
pub fn validations(spec: &Field, name: &str, compiler: &Compiler, errors: &mut Errors) {
    let (validations, annotations) = (spec.at("validations"), spec.at("auditAnnotations"));
    if validations.len() == 0 && annotations.len() == 0 {
        let why = "validations or auditAnnotations must contain at least one item";
        validations.required(why, errors);
        annotations.required(why, errors);
    }
    validations.items().for_each(|v| validation(&v, compiler, errors));
    audit(&annotations, name, compiler, errors);
}

/// Checks that each mutation has the expression of its patch type, and no other.
pub fn mutations(list: &Field, compiler: &Compiler, errors: &mut Errors) {
    list.needs_items("mutations must contain at least one item", errors);
    for mutation in list.items() {
        let patch_type = mutation.at("patchType");
        patch_type.one_of(&["ApplyConfiguration", "JSONPatch"], errors);
        let (own, other, purpose) = match patch_type.text() {
            "JSONPatch" => ("jsonPatch", "applyConfiguration", Purpose::JsonPatch),
            "ApplyConfiguration" => ("applyConfiguration", "jsonPatch", Purpose::ApplyConfiguration),
            _ => continue,
        };
        let (patch, when) = (
            mutation.at(own),
            format!("be specified when patchType is {}", patch_type.text()),
        );
        let expression = patch.at("expression");
        if !patch.is_set() {
            patch.required(&format!("must {when}"), errors);
        } else if expression.text().trim().is_empty() {
            expression.required("", errors);
        }
        compile(&expression, compiler, purpose, errors);
        if mutation.at(other).is_set() {
            mutation
                .at(other)
                .invalid_as(&format!("{{{other}}}").into(), &format!("must not {when}"), errors);
        }
    }
}

fn specified(field: &Field, errors: &mut Errors) {
    if field.text().trim().is_empty() {
        let name = field.to_string();
        let name = name.rsplit('.').next().unwrap_or_default();
        field.required(&format!("{name} is not specified"), errors);
    }
}

fn validation(v: &Field, compiler: &Compiler, errors: &mut Errors) {
    specified(&v.at("expression"), errors);
    compile(&v.at("expression"), compiler, Purpose::Condition, errors);
    compile(&v.at("messageExpression"), compiler, Purpose::Message, errors);
    for key in ["messageExpression", "message"] {
        let field = v.at(key);
        if !field.text().is_empty() && field.text().trim().is_empty() {
            field.invalid("must be non-empty if specified", errors);
        }
    }
    if v.at("message").text().trim().contains(['\n', '\r']) {
        v.at("message").invalid("must not contain line breaks", errors);
    }
    v.at("reason").one_of_if_set(&REASONS, errors);
}

fn audit(annotations: &Field, policy: &str, compiler: &Compiler, errors: &mut Errors) {
    if annotations.len() > ANNOTATIONS_MAX {
        let why = format!("must not have more than {ANNOTATIONS_MAX} auditAnnotations");
        annotations.invalid(&why, errors);
    }
    let mut seen = HashSet::new();
    for annotation in annotations.items() {
        let (key, value) = (annotation.at("key"), annotation.at("valueExpression"));
        let whole = format!("{policy}/{}", key.text());
        for why in names::qualified_name(&whole) {
            key.invalid_as(&whole.as_str().into(), &why, errors);
        }
        specified(&value, errors);
        if value.text().trim().len() > VALUE_EXPRESSION_BYTES_MAX {
            value.required(
                &format!("must not exceed {VALUE_EXPRESSION_BYTES_MAX} bytes in length"),
                errors,
            );
        } else {
            compile(&value, compiler, Purpose::Annotation, errors);
        }
        key.unique(&mut seen, errors);
    }
}
