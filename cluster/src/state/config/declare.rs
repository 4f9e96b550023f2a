//! The macro that turns the rows of the [table](super::table) into code.

/// Declares the struct `Settings`, the function `rows`, and the structs that store the settings.
///
/// A section names the stage in which its rows are stored, and the path in `State` that holds them. With `as NAME`, it
/// also declares the struct at that path. By default, a row is stored in the field of its own name and shown from
/// there. `store:` and `show:` replace that.
macro_rules! settings {
    ($(
        $(#[doc = $section_doc:literal])*
        Stage::$stage:ident in $place:tt $(as $stored:ident)? {$(
            $(#[doc = $help:literal])+
            $name:ident: $type:ty = $syntax:expr,
            scope: $scope:ident, mutable: $mutable:literal, secret: $secret:ident,
            removal: $removal:ident $(($reset:literal))?, default: $default:literal
            $(, worker: $worker:ident $(($refusal:expr))?)?
            $(, store: $store:expr)?
            $(, show: $show:expr)?;
        )*}
    )*) => {
        /// The settings that one command was given, from all sources. `None` leaves a setting as it is stored.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Settings {
            $($(pub $name: Option<$type>,)*)*
        }

        $(stored_struct!([$(#[doc = $section_doc])* $($stored)?] $($name: $type,)*);)*

        /// Builds the rows, in the order of the table.
        pub(super) fn rows() -> Vec<Setting> {
            vec![$($({
                let key: &str = stringify!($name).replace('_', "-").leak();
                let Syntax::<$type> { flag, form, merge, parse } = $syntax;
                Setting {
                    key,
                    help: concat!($($help),+).trim_start(),
                    scope: Scope::$scope,
                    mutable: $mutable,
                    secret: Secrecy::$secret,
                    removal: Removal::$removal $(($reset))?,
                    default: $default,
                    on_worker: first!($(OnWorker::$worker $(($refusal))?,)? OnWorker::DEFAULT),
                    stage: Stage::$stage,
                    form,
                    merge,
                    flag: flag.id(key).long(key),
                    parse: Box::new(move |flag, texts, settings| {
                        settings.$name = Some(parse(flag, texts)?);
                        Ok(())
                    }),
                    is_given: |settings| settings.$name.is_some(),
                    store: |settings, state| {
                        let store: fn(&mut State, &$type) =
                            first!($($store,)? |state, value| place!(state, $place, $name).clone_from(value));
                        if let Some(value) = &settings.$name {
                            store(state, value);
                        }
                    },
                    show: first!($($show,)? |state| json!(place!(state, $place, $name))),
                }
            },)*)*]
        }
    };
}

/// Declares the struct of a section, if the section names one. A field with its default is not written.
macro_rules! stored_struct {
    ([] $($fields:tt)*) => {};
    ([$(#[doc = $doc:literal])* $stored:ident] $($name:ident: $type:ty,)*) => {
        $(#[doc = $doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $stored {
            $(#[serde(skip_serializing_if = "is_default")] pub $name: $type,)*
        }
    };
}

/// Expands to the first of its expressions, so that an optional column can precede its default.
macro_rules! first {
    ($first:expr $(, $default:expr)?) => {
        $first
    };
}

/// Expands to the field `name` at a section's path in `state`.
macro_rules! place {
    ($state:ident, ($($path:ident).*), $name:ident) => {
        $state$(.$path)*.$name
    };
}

pub(super) use {first, place, settings, stored_struct};
