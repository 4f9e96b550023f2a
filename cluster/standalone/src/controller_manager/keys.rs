//! The flags of the controllers that sign certificates and tokens.

use crate::flags;
use clap::Args;
use keelson_controllers::{Options, Signing, SigningFiles};
use keelson_stdx::duration;
use keelson_stdx::failure::{Failure, Result};
use std::time::Duration;

#[derive(Args)]
pub struct Keys {
    /// Private key file that signs the tokens in ServiceAccount Secrets
    #[arg(long, value_name = "FILE")]
    service_account_private_key_file: Option<String>,
    /// How long an auto-generated token may go unused before it is invalidated
    #[arg(long, default_value = "8760h", value_parser = duration::parse)]
    legacy_service_account_token_clean_up_period: Duration,
    /// Maximum lifetime of an issued certificate
    #[arg(long, default_value = "8760h", value_parser = duration::parse)]
    cluster_signing_duration: Duration,
    /// CA certificate file for all four signers
    #[arg(long, value_name = "FILE")]
    cluster_signing_cert_file: Option<String>,
    /// Private key file for --cluster-signing-cert-file
    #[arg(long, value_name = "FILE")]
    cluster_signing_key_file: Option<String>,
    /// CA certificate file for the signer kubernetes.io/kubelet-serving
    #[arg(long, value_name = "FILE")]
    cluster_signing_kubelet_serving_cert_file: Option<String>,
    /// Private key file for --cluster-signing-kubelet-serving-cert-file
    #[arg(long, value_name = "FILE")]
    cluster_signing_kubelet_serving_key_file: Option<String>,
    /// CA certificate file for the signer kubernetes.io/kube-apiserver-client-kubelet
    #[arg(long, value_name = "FILE")]
    cluster_signing_kubelet_client_cert_file: Option<String>,
    /// Private key file for --cluster-signing-kubelet-client-cert-file
    #[arg(long, value_name = "FILE")]
    cluster_signing_kubelet_client_key_file: Option<String>,
    /// CA certificate file for the signer kubernetes.io/kube-apiserver-client
    #[arg(long, value_name = "FILE")]
    cluster_signing_kube_apiserver_client_cert_file: Option<String>,
    /// Private key file for --cluster-signing-kube-apiserver-client-cert-file
    #[arg(long, value_name = "FILE")]
    cluster_signing_kube_apiserver_client_key_file: Option<String>,
    /// CA certificate file for the signer kubernetes.io/legacy-unknown
    #[arg(long, value_name = "FILE")]
    cluster_signing_legacy_unknown_cert_file: Option<String>,
    /// Private key file for --cluster-signing-legacy-unknown-cert-file
    #[arg(long, value_name = "FILE")]
    cluster_signing_legacy_unknown_key_file: Option<String>,
}

impl Keys {
    pub fn apply(&self, options: &mut Options) -> Result<()> {
        options.service_account_key_file = flags::file(&self.service_account_private_key_file);
        options.legacy_token_clean_up_period = self.legacy_service_account_token_clean_up_period;
        let common = pair("", &self.cluster_signing_cert_file, &self.cluster_signing_key_file)?;
        let files = |signer, cert, key| match (pair(signer, cert, key)?, common.clone()) {
            (Some(_), Some(_)) => Err(Failure::new(
                "cannot specify --cluster-signing-{cert,key}-file and other --cluster-signing-*-file flags at the same time",
            )),
            (own, common) => Ok(own.or(common)),
        };
        options.signing = Signing {
            kubelet_serving: files(
                "-kubelet-serving",
                &self.cluster_signing_kubelet_serving_cert_file,
                &self.cluster_signing_kubelet_serving_key_file,
            )?,
            kubelet_client: files(
                "-kubelet-client",
                &self.cluster_signing_kubelet_client_cert_file,
                &self.cluster_signing_kubelet_client_key_file,
            )?,
            kube_apiserver_client: files(
                "-kube-apiserver-client",
                &self.cluster_signing_kube_apiserver_client_cert_file,
                &self.cluster_signing_kube_apiserver_client_key_file,
            )?,
            legacy_unknown: files(
                "-legacy-unknown",
                &self.cluster_signing_legacy_unknown_cert_file,
                &self.cluster_signing_legacy_unknown_key_file,
            )?,
            duration: self.cluster_signing_duration,
        };
        Ok(())
    }
}

fn pair(signer: &str, cert: &Option<String>, key: &Option<String>) -> Result<Option<SigningFiles>> {
    match (flags::file(cert), flags::file(key)) {
        (Some(cert), Some(key)) => Ok(Some(SigningFiles { cert, key })),
        (None, None) => Ok(None),
        _ => Err(Failure::new(format!(
            "--cluster-signing{signer}-cert-file and --cluster-signing{signer}-key-file must be given together"
        ))),
    }
}
