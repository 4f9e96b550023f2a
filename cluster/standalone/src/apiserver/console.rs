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
