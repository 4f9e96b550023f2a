//! `keelson kubeconfig`: credentials for another machine or another person.

use super::NameArgs;
use crate::host::kubeconfig::{self, Entry};
use crate::operations::rollout::Rollout;
use crate::state::pki::{ADMINISTRATORS, Pki};
use keelson_pki::{Attribute, Name, PrivateKey, Purpose, Template};
use keelson_print::{eprintln, print};
use keelson_stdx::failure::{Context, Failure, Result};
use std::time::Duration;

/// For a client whose clock is behind.
const BACKDATED: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
pub struct KubeconfigArgs {
    #[command(flatten)]
    name: NameArgs,
    /// URL at which the other machine reaches the API server (default: the virtual IP or the advertised address)
    #[arg(long, value_name = "URL", global = true, value_parser = crate::state::config::parsers::parse_server)]
    server: Option<String>,
    /// How long the credentials are valid. Only rotating the CA revokes them earlier
    #[arg(long, default_value = "8760h", global = true, value_parser = keelson_stdx::duration::parse)]
    ttl: Duration,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Print a kubeconfig for a user. The user has the permissions that RoleBindings grant to that name and its groups
    Create {
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        user: String,
        /// Groups of the user. The group keelson:cluster-admins has all permissions
        #[arg(long, value_name = "GROUP", value_delimiter = ',')]
        groups: Vec<String>,
    },
}

pub fn run(args: &KubeconfigArgs) -> Result<()> {
    let Rollout { layout, state, .. } = Rollout::open(&args.name.name)?;
    let (user, groups, name) = match &args.command {
        Some(Command::Create { user, groups }) => (
            &**user,
            groups.iter().map(String::as_str).collect(),
            format!("{user}@{}", layout.name),
        ),
        None => ("kubernetes-admin", vec![ADMINISTRATORS], layout.name.clone()),
    };
    if groups.contains(&"system:masters") {
        return Err(Failure::new(format!(
            "the rights of system:masters cannot be withdrawn: use --groups {ADMINISTRATORS}"
        )));
    }
    let (keys, key, now) = (Pki::of(&layout), PrivateKey::generate()?, jiff::Timestamp::now());
    let end = now
        .checked_add(args.ttl)
        .ok()
        .filter(|end| *end > now)
        .ok_or("use a duration such as 720h")
        .context(|| "--ttl")?;
    let subject = Name::default()
        .with(Attribute::Organization, groups.clone())
        .with(Attribute::CommonName, [user]);
    let template = Template {
        purposes: vec![Purpose::CLIENT],
        ..Template::leaf(subject, [], [now - BACKDATED, end])
    };
    let certificate = template.sign(key.public(), &keys.pair("ca").read()?)?;
    let server = match &args.server {
        Some(address) => format!("https://{address}"),
        // The user's machine reaches such a node only through the published port.
        None if crate::host::local_nodes::is_inside_node() => state.server(),
        None => format!("https://{}", state.public_address()),
    };
    let config = kubeconfig::document(&Entry {
        name: &name,
        server: &server,
        ca: &std::fs::read(keys.ca()).context(|| "read the cluster's CA")?,
        cert: certificate.to_pem().as_bytes(),
        key: key.to_pem().as_bytes(),
    });
    print!("{}", keelson_yaml::to_string(&config)?);
    if groups.is_empty() {
        eprintln!(
            "{user} has rights only by a binding, such as: kubectl create rolebinding {user} --clusterrole edit --user {user}"
        );
    }
    Ok(())
}
