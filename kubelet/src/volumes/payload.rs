//! The files of configMap, secret, downwardAPI and projected volumes.
use super::atomic::{FileEntry, Payload};
use super::usage::{self, MountPoints};
use crate::agent::Agent;
use crate::limits::Budget;
use crate::objects::{Object, ObjectKey, Source};
use crate::pod::fields::{self, Facts};
use crate::pod::{PodExt, paths, security};
use crate::{Error, Result};
use bytes::Bytes;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::{
    Container, DownwardAPIVolumeFile, KeyToPath, Pod, PodCertificateProjection, ProjectedVolumeSource,
    ServiceAccountTokenProjection, Volume, VolumeMount,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};

const MODE_DEFAULT: i32 = 0o644;
/// The failed sources of a projected volume that its event names.
const ERRORS_MAX: usize = 4;

/// The directory of the volume's kind, if the kubelet writes its files.
pub fn kind(volume: &Volume) -> Option<&'static str> {
    let kinds = [
        (volume.config_map.is_some(), "configmap"),
        (volume.secret.is_some(), "secret"),
        (volume.downward_api.is_some(), "downward-api"),
        (volume.projected.is_some(), "projected"),
    ];
    kinds.into_iter().find_map(|(is, kind)| is.then_some(kind))
}

fn may_be_a_file(pod: &Pod, mount: &VolumeMount) -> bool {
    let mut volumes = pod.spec().volumes.iter().flatten();
    mount.sub_path.is_some()
        || mount.sub_path_expr.is_some()
        || volumes.any(|v| v.name == mount.name && v.host_path.is_some())
}

/// A volume's files, and when they must be looked at again.
#[derive(Debug, Default)]
pub struct Gathered {
    pub files: Payload,
    /// Directories on which other volumes are mounted.
    pub mount_points: Vec<String>,
    pub renew_at: Option<Timestamp>,
}

/// Gathers the files of one pod's volumes. It copies no value, and takes each file from the pod's budget.
pub struct Gatherer<'a> {
    agent: &'a Agent,
    pod: &'a Pod,
    facts: &'a Facts,
    budget: Budget,
    nested: BTreeMap<&'a str, MountPoints<'a>>,
    /// The texts of the downward API, by field path.
    fields: HashMap<&'a str, Bytes>,
    /// The volume in hand.
    out: Gathered,
}

impl<'a> Gatherer<'a> {
    pub fn new(agent: &'a Agent, pod: &'a Pod, facts: &'a Facts) -> Self {
        Gatherer {
            agent,
            pod,
            facts,
            budget: Budget::for_volumes(),
            nested: usage::nested(pod),
            fields: HashMap::new(),
            out: Gathered::default(),
        }
    }

    /// Whether the volumes so far are more than a pod may have.
    pub fn is_over_budget(&self) -> bool {
        self.budget.is_exceeded()
    }

    /// The files of a volume that has a [`kind`].
    pub async fn gather(&mut self, volume: &'a Volume) -> Result<Gathered> {
        self.out = Gathered::default();
        if let Some(s) = &volume.config_map {
            let key = ObjectKey::new(Source::ConfigMap, self.pod.namespace(), &s.name);
            self.keys(key, s.items.as_deref(), s.default_mode, s.optional).await?;
        } else if let Some(s) = &volume.secret {
            let name = s.secret_name.as_deref().unwrap_or_default();
            let key = ObjectKey::new(Source::Secret, self.pod.namespace(), name);
            self.keys(key, s.items.as_deref(), s.default_mode, s.optional).await?;
        } else if let Some(s) = &volume.downward_api {
            self.downward(s.items.as_deref(), s.default_mode.unwrap_or(MODE_DEFAULT))?;
        } else if let Some(s) = &volume.projected {
            self.projected(&volume.name, s).await?;
        }
        for (path, mount) in self.nested.remove(&*volume.name).unwrap_or_default() {
            // A single file that replaces one of the volume's has its mount point already.
            if !(self.out.files.contains_key(&path) && may_be_a_file(self.pod, mount)) {
                self.budget
                    .spend_file(&path, 0)
                    .map_err(|why| Error::Config(why.into()))?;
                self.out.mount_points.push(path);
            }
        }
        Ok(std::mem::take(&mut self.out))
    }

    async fn projected(&mut self, name: &str, volume: &'a ProjectedVolumeSource) -> Result<()> {
        let (mode, mut errors) = (volume.default_mode.unwrap_or(MODE_DEFAULT), Vec::new());
        for (position, source) in volume.sources.iter().flatten().enumerate() {
            let outcome = if let Some(s) = &source.config_map {
                let key = ObjectKey::new(Source::ConfigMap, self.pod.namespace(), &s.name);
                self.keys(key, s.items.as_deref(), Some(mode), s.optional).await
            } else if let Some(s) = &source.secret {
                let key = ObjectKey::new(Source::Secret, self.pod.namespace(), &s.name);
                self.keys(key, s.items.as_deref(), Some(mode), s.optional).await
            } else if let Some(s) = &source.downward_api {
                self.downward(s.items.as_deref(), mode)
            } else if let Some(s) = &source.service_account_token {
                self.token(s, mode).await
            } else if let Some(bundle) = &source.cluster_trust_bundle {
                let certificates = self.agent.trust_bundles.get(self.pod.uid(), bundle).await;
                certificates.and_then(|text| self.private_file(&bundle.path, text.into(), mode))
            } else if let Some(certificate) = &source.pod_certificate {
                self.certificate(name, position, certificate, mode).await
            } else {
                Ok(())
            };
            errors.extend(outcome.err().map(|error| error.to_string()));
            if errors.len() >= ERRORS_MAX {
                break;
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(Error::Config(crate::error::aggregate(errors)))
        }
    }

    async fn certificate(
        &mut self,
        volume: &str,
        position: usize,
        projection: &PodCertificateProjection,
        mode: i32,
    ) -> Result<()> {
        let certificates = &self.agent.pod_certificates;
        let credentials = certificates
            .get(self.pod, (volume.into(), position), projection)
            .await?;
        self.out.renew_at = self.out.renew_at.into_iter().chain([credentials.renew_at]).min();
        let key = credentials.key.expose();
        for (path, text) in [
            (
                &projection.credential_bundle_path,
                format!("{key}{}", credentials.chain),
            ),
            (&projection.key_path, key.to_owned()),
            (&projection.certificate_chain_path, credentials.chain.clone()),
        ] {
            if let Some(path) = path {
                self.private_file(path, text.into(), mode)?;
            }
        }
        Ok(())
    }

    async fn token(&mut self, projection: &ServiceAccountTokenProjection, mode: i32) -> Result<()> {
        let token = self.agent.tokens.get(self.pod, projection).await?;
        self.out.renew_at = Some(self.out.renew_at.map_or(token.renew_at, |t| t.min(token.renew_at)));
        self.private_file(&projection.path, token.text.into(), mode)
    }

    /// Adds a file that is for the pod's user alone, where that user is known (upstream: projected.go, collectData).
    fn private_file(&mut self, path: &str, data: Bytes, mode: i32) -> Result<()> {
        let group = self.pod.security_context().and_then(|s| s.fs_group);
        let user = sole_user(self.pod);
        let mode = if group.is_some() || user.is_some() { 0o600 } else { mode };
        let uid = user.and_then(|u| u32::try_from(u).ok());
        self.file(path, data, mode, uid)
    }

    async fn keys(
        &mut self,
        key: ObjectKey,
        items: Option<&[KeyToPath]>,
        mode: Option<i32>,
        optional: Option<bool>,
    ) -> Result<()> {
        let Some(object) = self.agent.objects.require(&key, optional).await? else {
            return Ok(());
        };
        let mode = mode.unwrap_or(MODE_DEFAULT);
        let Some(items) = items.filter(|items| !items.is_empty()) else {
            let mut keys = object.keys().into_iter();
            return keys.try_for_each(|key| self.file(key, object.share(key), mode, None));
        };
        for item in items {
            if object.get(&item.key).is_some() {
                self.file(&item.path, object.share(&item.key), item.mode.unwrap_or(mode), None)?;
            } else if optional != Some(true) {
                return Err(Error::Config(match object {
                    Object::ConfigMap(_) => format!("configmap references non-existent config key: {}", item.key),
                    Object::Secret(_) => format!("references non-existent secret key: {}", item.key),
                }));
            }
        }
        Ok(())
    }

    fn downward(&mut self, items: Option<&'a [DownwardAPIVolumeFile]>, mode: i32) -> Result<()> {
        for item in items.unwrap_or_default() {
            let text = match (&item.field_ref, &item.resource_field_ref) {
                (Some(f), _) => self.field(&f.field_path),
                // A volume's selector always names its container.
                (None, Some(r)) => fields::resource(self.pod, &Container::default(), r, self.facts).map(Bytes::from),
                (None, None) => Ok(Bytes::new()),
            };
            self.file(
                &item.path,
                text.map_err(Error::Config)?,
                item.mode.unwrap_or(mode),
                None,
            )?;
        }
        Ok(())
    }

    fn field(&mut self, path: &'a str) -> Result<Bytes, String> {
        if let Some(known) = self.fields.get(path) {
            return Ok(known.clone());
        }
        let text = Bytes::from(fields::field(self.pod, path, self.facts)?);
        self.fields.insert(path, text.clone());
        Ok(text)
    }

    fn file(&mut self, path: &str, data: Bytes, mode: i32, uid: Option<u32>) -> Result<()> {
        self.budget
            .spend_file(path, data.len())
            .map_err(|why| Error::Config(why.into()))?;
        let mode = u32::try_from(mode).unwrap_or(0o644) & 0o7777;
        self.out
            .files
            .insert(paths::in_volume(path), FileEntry { data, mode, uid });
        Ok(())
    }
}

/// The user of all containers, when it is one and the same.
fn sole_user(pod: &Pod) -> Option<i64> {
    let all = pod.containers();
    let users: BTreeSet<Option<i64>> = all.map(|c| security::effective_user(pod, c)).collect();
    match users.len() {
        1 => users.into_iter().next().flatten(),
        _ => None,
    }
}

/// Every object that a pod's volumes, environment and pull secrets refer to.
pub fn references(pod: &Pod) -> BTreeSet<ObjectKey> {
    let config_map = |name: &str| ObjectKey::new(Source::ConfigMap, pod.namespace(), name);
    let secret = |name: &str| ObjectKey::new(Source::Secret, pod.namespace(), name);
    let spec = pod.spec();
    let mut keys = BTreeSet::new();
    for v in spec.volumes.iter().flatten() {
        keys.extend(v.config_map.iter().map(|s| config_map(&s.name)));
        keys.extend(v.secret.iter().filter_map(|s| s.secret_name.as_deref()).map(secret));
        for s in v.projected.iter().filter_map(|p| p.sources.as_ref()).flatten() {
            keys.extend(s.config_map.iter().map(|s| config_map(&s.name)));
            keys.extend(s.secret.iter().map(|s| secret(&s.name)));
        }
    }
    for c in pod.containers() {
        for e in c.env_from.iter().flatten() {
            keys.extend(e.config_map_ref.iter().map(|r| config_map(&r.name)));
            keys.extend(e.secret_ref.iter().map(|r| secret(&r.name)));
        }
        for v in c.env.iter().flatten().filter_map(|e| e.value_from.as_ref()) {
            keys.extend(v.config_map_key_ref.iter().map(|r| config_map(&r.name)));
            keys.extend(v.secret_key_ref.iter().map(|r| secret(&r.name)));
        }
    }
    keys.extend(spec.image_pull_secrets.iter().flatten().map(|r| secret(&r.name)));
    keys
}
