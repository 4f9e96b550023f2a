//! Object literals. Only mutations have them: `Object{…}`, `Object.spec{…}` and `JSONPatch{…}`.
use super::Checker;
use crate::decl::{self, Decl};
use crate::syntax::ast::{Expr, Kind};
use crate::types::{Object, Type};
use std::sync::Arc;

impl Checker<'_> {
    pub(super) fn object(&mut self, e: &mut Expr) {
        let Kind::Object { name, fields } = &mut e.kind else {
            return;
        };
        fields.iter_mut().for_each(|f| self.check(&mut f.value));
        let is_patch = name == "JSONPatch";
        if !(self.env.has_patch_types && (is_patch || name.split('.').next() == Some("Object"))) {
            return self.undeclared(e.at, name);
        }
        for field in fields.iter() {
            let found = self.within_optional(&field.value, field.optional);
            let issue = match field.name.as_str() {
                _ if !is_patch => continue,
                "value" => continue,
                "op" | "path" | "from" if self.bindings.assign(&Type::String, &found) => continue,
                known @ ("op" | "path" | "from") => {
                    format!("expected type of field '{known}' is 'string' but provided type is '{found}'")
                }
                other => format!("undefined field '{other}'"),
            };
            self.issue(field.at, issue);
        }
        let object = Object {
            name: name.as_str().into(),
            decl: Arc::new(Decl::new(decl::Kind::Any)),
        };
        self.set(e, Type::Object(object));
    }
}
