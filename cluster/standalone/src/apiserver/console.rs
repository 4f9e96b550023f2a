//! The flags of the console.

use keelson_apiserver::Console;
use keelson_stdx::failure::{Context, Result};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct ConsoleArgs {
    /// Serve the console at /console/. Only Keelson has this flag
    #[arg(long)]
    console: bool,
    /// OpenID Connect provider at which users of the console sign in, if there are several. Only Keelson has this flag
    #[arg(long, value_name = "URL")]
    console_oidc_issuer: Option<String>,
    /// File with the secret of the console's OpenID Connect client. A public client needs none. Only Keelson has this
    /// flag
    #[arg(long, value_name = "FILE")]
    console_oidc_client_secret_file: Option<PathBuf>,
    /// Scopes that the console requests beside openid, separated by commas. The default is those of email, profile,
    /// groups and offline_access that the provider lists. Only Keelson has this flag
    #[arg(long, value_name = "SCOPES", value_delimiter = ',', value_parser = parse_scope)]
    console_oidc_scopes: Option<Vec<String>>,
}

/// Accepts the characters that RFC 6749, section 3.3, allows in a scope.
fn parse_scope(text: &str) -> std::result::Result<String, &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && byte != b'"' && byte != b'\\';
    if text.is_empty() || !text.bytes().all(is_allowed) {
        return Err("name the scopes with commas and without spaces or quotes, as in openid,email");
    }
    Ok(text.to_owned())
}

impl ConsoleArgs {
    pub fn options(self) -> Result<Option<Console>> {
        let console = Console {
            oidc_issuer: self.console_oidc_issuer,
            oidc_client_secret_file: self.console_oidc_client_secret_file,
            oidc_scopes: self.console_oidc_scopes,
        };
        console
            .client_secret()
            .context(|| "--console-oidc-client-secret-file")?;
        let has_oidc_flags =
            console.oidc_issuer.is_some() || console.oidc_client_secret_file.is_some() || console.oidc_scopes.is_some();
        if !self.console && has_oidc_flags {
            tracing::warn!("the flags --console-oidc-* have no effect without --console");
        }
        Ok(self.console.then_some(console))
    }
}
