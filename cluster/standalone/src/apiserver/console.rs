//! The flags of the console.

use keelson_apiserver::Console;
use keelson_stdx::failure::{Context, Result};
use std::path::PathBuf;

#[derive(clap::Args)]
pub struct ConsoleArgs {
    /// Serve the console at /console/ (not a flag of upstream's, nor are the next two)
    #[arg(long)]
    console: bool,
    /// The OpenID provider at which its users sign in, if there are several
    #[arg(long, value_name = "URL")]
    console_oidc_issuer: Option<String>,
    /// File with the secret of its OpenID client, unless that is a public one
    #[arg(long, value_name = "FILE")]
    console_oidc_client_secret_file: Option<PathBuf>,
}

impl ConsoleArgs {
    pub fn options(self) -> Result<Option<Console>> {
        let console = Console {
            oidc_issuer: self.console_oidc_issuer,
            oidc_client_secret_file: self.console_oidc_client_secret_file,
        };
        console
            .client_secret()
            .context(|| "--console-oidc-client-secret-file")?;
        if !self.console && (console.oidc_issuer.is_some() || console.oidc_client_secret_file.is_some()) {
            tracing::warn!("the flags --console-oidc-* have no effect without --console");
        }
        Ok(self.console.then_some(console))
    }
}
