//! Turns the claims of a verified token into a user, by the rules and mappings of its issuer. It does no I/O.
use super::config::{ClaimRule, Extra, JwtAuthenticator, Mapping};
use crate::expression::{Expression, Variable};
use keelson_api_common::UserInfo;
use keelson_api_common::config_file::{ensure, ensure_unique};
use keelson_machinery::names;
use serde_json::{Value, json};

const NOT_BOTH: &str = "claim and expression can't both be set";

/// Where one attribute of the user comes from.
enum Source {
    Claim { name: String, prefix: String },
    Expression(Box<Expression>),
}

/// A claim that is one string or a list of them.
pub(super) fn string_or_list(claim: &Value) -> Option<Vec<&str>> {
    match claim {
        Value::Null => Some(Vec::new()),
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        one => Some(vec![one.as_str()?]),
    }
}

impl Source {
    fn compile(attribute: &str, mapping: &Mapping) -> Result<Option<Self>, String> {
        let field = &format!("claimMappings.{attribute}");
        if !mapping.expression.is_empty() {
            ensure(mapping.claim.is_empty(), field, NOT_BOTH)?;
            ensure(
                mapping.prefix.is_none(),
                field,
                "prefix may not be specified when expression is set",
            )?;
            let expression = Expression::compile(field, Variable::Claims, &mapping.expression)?;
            return Ok(Some(Source::Expression(Box::new(expression))));
        }
        if mapping.claim.is_empty() {
            return Ok(None);
        }
        match attribute {
            "uid" => ensure(mapping.prefix.is_none(), field, "unknown field `prefix`")?,
            _ => ensure(
                mapping.prefix.is_some(),
                field,
                "prefix is required when claim is set. It can be set to an empty string to disable prefixing",
            )?,
        }
        Ok(Some(Source::Claim {
            name: mapping.claim.clone(),
            prefix: mapping.prefix.clone().unwrap_or_default(),
        }))
    }

    fn claim(&self) -> Option<&str> {
        match self {
            Source::Claim { name, .. } => Some(name),
            Source::Expression(_) => None,
        }
    }

    fn string(&self, claims: &Value) -> Result<String, String> {
        match self {
            Source::Expression(expression) => expression.string(claims),
            Source::Claim { name, prefix } => {
                let value = claims[name]
                    .as_str()
                    .ok_or_else(|| format!("claim {name:?} is missing or not a string"))?;
                Ok(format!("{prefix}{value}"))
            }
        }
    }

    fn strings(&self, claims: &Value) -> Result<Vec<String>, String> {
        match self {
            Source::Expression(expression) => expression.strings(claims),
            Source::Claim { name, prefix } => {
                let values =
                    string_or_list(&claims[name]).ok_or_else(|| format!("claim {name:?} is not a list of strings"))?;
                Ok(values.iter().map(|value| format!("{prefix}{value}")).collect())
            }
        }
    }
}

enum Rule {
    /// A claim and its value.
    Equals(String, String),
    /// A condition and its message.
    Holds(Box<Expression>, String),
}

impl Rule {
    fn of_claims(field: &str, rule: &ClaimRule) -> Result<Self, String> {
        if rule.expression.is_empty() {
            ensure(!rule.claim.is_empty(), field, "claim or expression is required")?;
            ensure(
                rule.message.is_empty(),
                field,
                "message may not be specified when claim is set",
            )?;
            return Ok(Rule::Equals(rule.claim.clone(), rule.required_value.clone()));
        }
        ensure(rule.claim.is_empty(), field, NOT_BOTH)?;
        ensure(
            rule.required_value.is_empty(),
            field,
            "requiredValue may not be specified when expression is set",
        )?;
        let condition = Expression::condition(field, Variable::Claims, &rule.expression)?;
        Ok(Rule::Holds(Box::new(condition), rule.message.clone()))
    }

    fn check(&self, input: &Value) -> Result<(), String> {
        match self {
            Rule::Equals(claim, wanted) => match input.get(claim) {
                Some(value) if value == wanted => Ok(()),
                Some(value) => Err(format!(
                    "required claim {claim} value does not match. Got = {value}, want = {wanted}"
                )),
                None => Err(format!("required claim {claim} not present in ID token")),
            },
            Rule::Holds(condition, _) if condition.holds(input)? => Ok(()),
            Rule::Holds(condition, message) => Err(format!(
                "validation expression '{}' failed: {message}",
                condition.source
            )),
        }
    }
}

fn compile_extra(field: &str, Extra { key, value_expression }: &Extra) -> Result<(String, Expression), String> {
    let (domain, path) = key.split_once('/').unwrap_or_default();
    let is_path = !path.is_empty()
        && path
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "/-._~%!$&'()*+,;=:".contains(c));
    ensure(
        is_path && names::dns_subdomain(domain).is_empty(),
        field,
        "key must be a domain-prefixed path (such as \"acme.io/foo\")",
    )?;
    ensure(key.to_lowercase() == *key, field, "key must be lowercase")?;
    let is_reserved = [".k8s.io", ".kubernetes.io"]
        .iter()
        .any(|end| format!(".{domain}").ends_with(end));
    ensure(
        !is_reserved,
        field,
        "k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use",
    )?;
    Ok((
        key.clone(),
        Expression::compile(field, Variable::Claims, value_expression)?,
    ))
}

/// Many providers let users enter any address, so a name from `claims.email` needs a look at `email_verified`.
fn require_verified_email(config: &JwtAuthenticator) -> Result<(), String> {
    let selects = |source: &String, claim: &str| {
        let words: Vec<&str> = source
            .split(|c: char| !c.is_alphanumeric() && c != '_')
            .filter(|word| !word.is_empty())
            .collect();
        words.windows(2).any(|pair| pair == ["claims", claim])
    };
    let username = &config.claim_mappings.username.expression;
    let extras = config.claim_mappings.extra.iter().map(|extra| &extra.value_expression);
    let mut all = config
        .claim_validation_rules
        .iter()
        .map(|rule| &rule.expression)
        .chain(extras)
        .chain([username]);
    ensure(
        !selects(username, "email") || all.any(|source| selects(source, "email_verified")),
        "claimMappings.username.expression",
        "claims.email_verified must be used here, in claimMappings.extra or in claimValidationRules when claims.email is used",
    )
}

/// The compiled rules and mappings of one issuer.
pub(super) struct Mapper {
    claim_rules: Vec<Rule>,
    username: Source,
    groups: Option<Source>,
    uid: Option<Source>,
    extra: Vec<(String, Expression)>,
    user_rules: Vec<Rule>,
}

impl Mapper {
    pub fn compile(config: &JwtAuthenticator) -> Result<Self, String> {
        let mappings = &config.claim_mappings;
        require_verified_email(config)?;
        ensure_unique("claimMappings.extra", mappings.extra.iter().map(|extra| &extra.key))?;
        ensure_unique(
            "claimValidationRules",
            config
                .claim_validation_rules
                .iter()
                .flat_map(|rule| [&rule.claim, &rule.expression]),
        )?;
        ensure_unique(
            "userValidationRules",
            config.user_validation_rules.iter().map(|rule| &rule.expression),
        )?;
        let mut mapper = Mapper {
            claim_rules: Vec::new(),
            username: Source::compile("username", &mappings.username)?
                .ok_or("claimMappings.username: claim or expression is required")?,
            groups: Source::compile("groups", &mappings.groups)?,
            uid: Source::compile("uid", &mappings.uid)?,
            extra: Vec::new(),
            user_rules: Vec::new(),
        };
        for (i, rule) in config.claim_validation_rules.iter().enumerate() {
            mapper
                .claim_rules
                .push(Rule::of_claims(&format!("claimValidationRules[{i}]"), rule)?);
        }
        for (i, extra) in mappings.extra.iter().enumerate() {
            mapper
                .extra
                .push(compile_extra(&format!("claimMappings.extra[{i}]"), extra)?);
        }
        for (i, rule) in config.user_validation_rules.iter().enumerate() {
            let condition =
                Expression::condition(&format!("userValidationRules[{i}]"), Variable::User, &rule.expression)?;
            mapper
                .user_rules
                .push(Rule::Holds(Box::new(condition), rule.message.clone()));
        }
        Ok(mapper)
    }

    /// The claim with the groups, unless an expression computes them.
    pub fn groups_claim(&self) -> Option<&str> {
        self.groups.as_ref()?.claim()
    }

    pub fn user(&self, claims: &Value) -> Result<UserInfo, String> {
        self.claim_rules.iter().try_for_each(|rule| rule.check(claims))?;
        if self.username.claim() == Some("email")
            && claims.get("email_verified").is_some_and(|verified| verified != true)
        {
            return Err("email not verified".into());
        }
        let mut user = UserInfo {
            name: self.username.string(claims)?,
            uid: self.uid.as_ref().map_or(Ok(String::new()), |uid| uid.string(claims))?,
            groups: self
                .groups
                .as_ref()
                .map_or(Ok(Vec::new()), |groups| groups.strings(claims))?,
            ..UserInfo::default()
        };
        if user.name.is_empty() {
            return Err("empty username is not allowed".into());
        }
        if let Some(id) = claims["jti"].as_str().filter(|id| !id.is_empty()) {
            user.extra.insert(
                "authentication.kubernetes.io/credential-id".into(),
                vec![format!("JTI={id}")],
            );
        }
        for (key, expression) in &self.extra {
            user.extra.insert(key.clone(), expression.strings(claims)?);
        }
        user.extra.retain(|_, values| !values.is_empty());
        let shown = json!({"username": user.name, "uid": user.uid, "groups": user.groups, "extra": user.extra});
        self.user_rules.iter().try_for_each(|rule| rule.check(&shown))?;
        Ok(user)
    }
}
