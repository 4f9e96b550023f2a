//! NFS shares, mounted once for each pod. The machine needs `mount.nfs`.
use super::plugin::{self, Job, Ownership, Plugin};
use super::programs;
use super::record::Record;
use crate::Result;
use crate::agent::Agent;
use crate::volumes::{mounts, volume_dir};
use async_trait::async_trait;
use keelson_machinery::tree::text;
use std::path::{Path, PathBuf};

pub struct Nfs;

#[async_trait]
impl Plugin for Nfs {
    fn target(&self, root: &Path, record: &Record) -> PathBuf {
        volume_dir(root, &record.pod_uid, "nfs", &record.name)
    }

    async fn mount(&self, job: &Job<'_>) -> Result<Ownership> {
        if !mounts::is_mounted(&job.target()) {
            let share = share(text(&job.source.fields["server"]), text(&job.source.fields["path"]));
            programs::mount("nfs", &share, &job.target(), &programs::options(job)).await?;
        }
        Ok(Ownership::Unchanged)
    }

    async fn unmount(&self, agent: &Agent, record: &Record) -> Result<()> {
        plugin::unmount(record.target(&agent.options.root_dir)).await
    }
}

fn share(server: &str, path: &str) -> String {
    match server.parse::<std::net::Ipv6Addr>() {
        Ok(_) => format!("[{server}]:{path}"),
        Err(_) => format!("{server}:{path}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_ipv6_server_gets_brackets() {
        for (server, share) in [
            ("nas", "nas:/a"),
            ("fd00::1", "[fd00::1]:/a"),
            ("[fd00::1]", "[fd00::1]:/a"),
        ] {
            assert_eq!(super::share(server, "/a"), share);
        }
    }
}
