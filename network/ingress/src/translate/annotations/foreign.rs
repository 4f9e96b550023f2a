//! The annotations of other ingress controllers. An Ingress without a class is ours, and may have been written for one.

/// Traefik, the HAProxy controllers, Kong, Contour, F5's NGINX, others, and the prefix that many once shared. Their
/// subdomains count too.
const DOMAINS: &[&str] = &[
    "ingress.kubernetes.io",
    "traefik.io",
    "haproxy.org",
    "haproxy.com",
    "haproxy-ingress.github.io",
    "router.openshift.io",
    "konghq.com",
    "projectcontour.io",
    "contour.heptio.com",
    "nginx.org",
    "nginx.com",
    "appprotect.f5.com",
    "apisix.apache.org",
    "ingress.pomerium.io",
    "ingress.cilium.io",
    "ingress.appscode.com",
    "higress.io",
];
/// Parts of the names that may keep somebody out, or send a request elsewhere. They are compared without punctuation.
const GUARDS: &[&str] = &[
    "auth",
    "jwt",
    "oidc",
    "allow",
    "deny",
    "whitelist",
    "blacklist",
    "block",
    "sourcerange",
    "cidr",
    "securitygroup",
    "acl",
    "limit",
    "maxconnamount",
    "waf",
    "modsec",
    "owasp",
    "protect",
    "csrf",
    "policy",
    "policies",
    "middleware",
    "plugin",
    "snippet",
    "config",
    "override",
    "verify",
    "verifi",
    "validation",
    "clientca",
    "clientcrt",
    "serverca",
    "servercrt",
    "secure",
    "serverssl",
    "sslservices",
    "tlsoptions",
    "tlsminimum",
    "passthrough",
    "entrypoint",
    "httpfrontend",
    "bind",
    "tcpservice",
    "ingressclass",
    "protocol",
    "redirect",
    "rewrite",
    "strippath",
    "approot",
    "ruletype",
    "pathmatcher",
    "pathtype",
    "priority",
    "modifier",
    "method",
    "header",
    "snis",
    "filter",
    "predicate",
    "condition",
    "action",
    "scheme",
    "canary",
    "bluegreen",
    "useregex",
    "sourceip",
    "srcip",
];
/// Parts of names that have one of those, and do neither.
const HARMLESS: &[&str] = &[
    "cors",
    "cookie",
    "healthcheck",
    "timeout",
    "responseheader",
    "responsesetheader",
    "passhostheader",
    "referrerpolicy",
    "xssfilter",
    "redirectcode",
    "redirectstatuscode",
    "redirecturlmap",
    "realm",
    "sslpolicy",
];
/// The names and values that mean "only by HTTPS".
const HTTPS_ONLY: &[(&str, &[&str])] = &[
    ("force-ssl-redirect", &["true"]),
    ("ssl-redirect", &["443"]),
    ("redirect-to-https", &["true"]),
    ("router.tls", &["true"]),
    ("router.entrypoints", &["websecure", "https"]),
    ("frontend-entry-points", &["https"]),
    ("redirect-entry-point", &["https"]),
    ("protocols", &["https", "grpcs"]),
    ("ingress.allow-http", &["false"]),
    ("allow-http", &["false"]),
];

/// How the names of the guards on a Service begin. Its other annotations say how it is reached, and keep nobody out.
const SERVICE_GUARDS: &[&str] = &[
    "plugins",
    "middlewares",
    "allow-list",
    "allowlist-",
    "deny-list",
    "denylist-",
    "whitelist",
    "blacklist",
    "auth-",
    "oauth",
    "limit-",
    "rate-limit-",
    "waf",
    "route-acl",
    "http-header-match",
    "redirect-to",
    "request-redirect",
    "backend-config-snippet",
    "config-backend",
];

/// What an annotation that we do not implement does to its Ingress.
#[derive(Debug, PartialEq)]
pub enum Effect {
    Ignored,
    HttpsOnly,
    Closes,
}

/// Whether an annotation of this name, without its prefix, may guard or redirect traffic.
pub fn may_guard(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    // Kong matches on any header by `headers.NAME`.
    has(GUARDS) && (!has(HARMLESS) || name.starts_with("headers"))
}

/// Whether `domain` is one of [`DOMAINS`], or a subdomain of one.
fn is_controller_domain(domain: &str) -> bool {
    DOMAINS.iter().any(|known| {
        domain
            .strip_suffix(known)
            .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    })
}

/// Whether an annotation of a Service may keep somebody out under another controller.
pub fn guards_service(key: &str, value: &str) -> bool {
    let Some((domain, name)) = key.split_once('/') else {
        return false;
    };
    // Kong puts this path before that of each request, which hides the rest of the Service.
    let confines = key == "konghq.com/path" && value != "/";
    // Traefik puts `service.` before the names that it reads on a Service, and ignores their case.
    let name = name.strip_prefix("service.").unwrap_or(name).to_ascii_lowercase();
    let is_guard = is_controller_domain(domain) && SERVICE_GUARDS.iter().any(|start| name.starts_with(start));
    (confines || is_guard) && !matches!(value, "" | "false" | "off")
}

/// The effect of an annotation, if it is for an ingress controller. `has_tls` is about its Ingress.
pub fn effect(key: &str, value: &str, has_tls: bool) -> Option<Effect> {
    let (domain, name) = key.split_once('/').unwrap_or((key, key));
    let is_known = ["traefik.", "zalando.org/skipper-", "kubernetes.io/ingress.allow-http"]
        .iter()
        .any(|start| key.starts_with(start));
    if !is_known && !is_controller_domain(domain) {
        return None;
    }
    let value = value.to_ascii_lowercase();
    let items = || value.split(',').map(str::trim);
    let is_public = items().any(|item| matches!(item, "web" | "http" | "grpc"));
    Some(match (name, &*value) {
        _ if HTTPS_ONLY
            .iter()
            .any(|(known, values)| *known == name && items().all(|item| values.contains(&item))) =>
        {
            Effect::HttpsOnly
        }
        // A host with a certificate is redirected anyway. Without one, only these controllers redirect.
        ("ssl-redirect", "true") if has_tls || domain.starts_with("haproxy.") => Effect::HttpsOnly,
        ("router.entrypoints" | "frontend-entry-points" | "protocols" | "protocol" | "backend-protocol", _)
            if is_public =>
        {
            Effect::Ignored
        }
        (_, "" | "false" | "off")
        | ("ssl-redirect" | "ingress.allow-http" | "allow-http", "true")
        | ("scheme", "internet-facing") => Effect::Ignored,
        _ if may_guard(name) => Effect::Closes,
        _ => Effect::Ignored,
    })
}
