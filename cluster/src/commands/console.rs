//! `keelson console`.

use super::insight::session::KubeconfigArgs;
use keelson_client::net::NetTransport;
use keelson_console::loopback::{Cluster, Server};
use keelson_print::{eprintln, println};
use keelson_stdx::failure::{Context, Result};
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::Arc;

#[derive(clap::Args)]
pub struct ConsoleArgs {
    /// Port to listen on at 127.0.0.1 (default: a free port)
    #[arg(long, default_value_t = 0, hide_default_value = true)]
    port: u16,
    /// Print the address without opening a browser
    #[arg(long)]
    no_browser: bool,
    #[command(flatten)]
    kubeconfig: KubeconfigArgs,
}

pub async fn run(args: &ConsoleArgs) -> Result<()> {
    let (name, connection) = args.kubeconfig.read()?;
    let cluster = Cluster {
        name: name.clone(),
        namespace: connection.config.namespace.clone(),
        transport: Arc::new(NetTransport::for_connection(connection).context(|| format!("use the context {name:?}"))?),
    };
    keelson_net::raise_open_files();
    let listening = || format!("listen on port {}; --port chooses another", args.port);
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, args.port))
        .await
        .context(listening)?;
    let address = listener.local_addr().context(listening)?;
    let server = Server::new(cluster, address, |next| {
        println!("A browser has used that address. For another one:\n  {next}")
    });
    println!(
        "The console of {name:?} runs until Ctrl-C. This address works once:\n  {}",
        server.invitation()
    );
    match browser() {
        _ if args.no_browser => {}
        Some(program) => open(program, server.own_invitation()),
        None => println!(
            "From another machine, first run: ssh -L {}:{address} THIS-MACHINE",
            address.port()
        ),
    }
    tokio::spawn(server.serve(listener));
    keelson_process::signalled().await
}

fn browser() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    variable("BROWSER").or_else(|| {
        variable("DISPLAY")
            .or(variable("WAYLAND_DISPLAY"))
            .map(|_| "xdg-open".into())
    })
}

fn open(program: String, address: String) {
    use std::os::unix::process::CommandExt;
    std::thread::spawn(move || {
        // In a group of its own, so that Ctrl-C does not end the browser.
        let ended = Command::new(&program)
            .arg(address)
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status();
        if !ended.is_ok_and(|status| status.success()) {
            eprintln!("{program} has not opened a browser: open the address yourself");
        }
    });
}
