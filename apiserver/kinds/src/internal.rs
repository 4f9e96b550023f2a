//! Parts of objects as upstream's messages show them: in the form of its internal types, which leave nothing out,
//! name fields as Go does, and have some of them in another place than the API.
use keelson_machinery::quantity;
use keelson_machinery::schema::{self, Field, Kind, Shape, Type, TypeId};
use keelson_upstream::KubernetesVersion;
use serde_json::Value;

/// Names in Go that are more than the API's with a capital letter.
const NAMES: [(&str, &str); 46] = [
    ("apiGroup", "APIGroup"),
    ("apiGroups", "APIGroups"),
    ("apiVersion", "APIVersion"),
    ("awsElasticBlockStore", "AWSElasticBlockStore"),
    ("cephfs", "CephFS"),
    ("chapAuthDiscovery", "DiscoveryCHAPAuth"),
    ("chapAuthSession", "SessionCHAPAuth"),
    ("cidr", "CIDR"),
    ("cidrs", "CIDRs"),
    ("csi", "CSI"),
    ("diskURI", "DataDiskURI"),
    ("dnsConfig", "DNSConfig"),
    ("dnsPolicy", "DNSPolicy"),
    ("endpoints", "EndpointsName"),
    ("fc", "FC"),
    ("fsGroup", "FSGroup"),
    ("fsGroupChangePolicy", "FSGroupChangePolicy"),
    ("fsType", "FSType"),
    ("gcePersistentDisk", "GCEPersistentDisk"),
    ("gmsaCredentialSpec", "GMSACredentialSpec"),
    ("gmsaCredentialSpecName", "GMSACredentialSpecName"),
    ("grpc", "GRPC"),
    ("http", "HTTP"),
    ("httpGet", "HTTPGet"),
    ("httpHeaders", "HTTPHeaders"),
    ("ip", "IP"),
    ("ipBlock", "IPBlock"),
    ("iqn", "IQN"),
    ("iscsi", "ISCSI"),
    ("iscsiInterface", "ISCSIInterface"),
    ("nfs", "NFS"),
    ("os", "OS"),
    ("pdName", "PDName"),
    ("rbd", "RBD"),
    ("seLinuxChangePolicy", "SELinuxChangePolicy"),
    ("seLinuxOptions", "SELinuxOptions"),
    ("sslEnabled", "SSLEnabled"),
    ("storageos", "StorageOS"),
    ("tcpSocket", "TCPSocket"),
    ("tls", "TLS"),
    ("ttlSecondsAfterFinished", "TTLSecondsAfterFinished"),
    ("tty", "TTY"),
    ("uid", "UID"),
    ("wwids", "WWIDs"),
    ("openAPIV3Schema", "OpenAPIV3Schema"),
    ("jsonPath", "JSONPath"),
];
/// Those of Ceph's block devices only.
const NAMES_OF_RBD: [(&str, &str); 4] = [
    ("image", "RBDImage"),
    ("monitors", "CephMonitors"),
    ("pool", "RBDPool"),
    ("user", "RadosUser"),
];
/// Types whose fields have another order than in the API; what is not named is not there.
const ORDERS: [(&str, &str); 6] = [
    (
        "VolumeSource",
        "HostPath EmptyDir GCEPersistentDisk AWSElasticBlockStore GitRepo Secret NFS ISCSI Glusterfs PersistentVolumeClaim RBD Quobyte FlexVolume Cinder CephFS Flocker DownwardAPI FC AzureFile ConfigMap VsphereVolume AzureDisk PhotonPersistentDisk Projected PortworxVolume ScaleIO StorageOS CSI Ephemeral Image",
    ),
    (
        "PersistentVolumeSource",
        "GCEPersistentDisk AWSElasticBlockStore HostPath Glusterfs NFS RBD Quobyte ISCSI FlexVolume Cinder CephFS FC Flocker AzureFile VsphereVolume AzureDisk PhotonPersistentDisk PortworxVolume ScaleIO Local StorageOS CSI",
    ),
    (
        "PodSpec",
        "Volumes InitContainers Containers EphemeralContainers RestartPolicy TerminationGracePeriodSeconds ActiveDeadlineSeconds DNSPolicy NodeSelector ServiceAccountName AutomountServiceAccountToken NodeName SecurityContext ImagePullSecrets Hostname Subdomain SetHostnameAsFQDN Affinity SchedulerName Tolerations HostAliases PriorityClassName Priority PreemptionPolicy DNSConfig ReadinessGates RuntimeClassName Overhead EnableServiceLinks TopologySpreadConstraints OS SchedulingGates ResourceClaims Resources HostnameOverride WorkloadRef",
    ),
    (
        "PodSecurityContext",
        "HostNetwork HostPID HostIPC ShareProcessNamespace HostUsers SELinuxOptions WindowsOptions RunAsUser RunAsGroup RunAsNonRoot SupplementalGroups SupplementalGroupsPolicy FSGroup FSGroupChangePolicy Sysctls SeccompProfile AppArmorProfile SELinuxChangePolicy",
    ),
    (
        "ServiceSpec",
        "Type Ports Selector ClusterIP ClusterIPs IPFamilies IPFamilyPolicy ExternalName ExternalIPs LoadBalancerIP SessionAffinity SessionAffinityConfig LoadBalancerSourceRanges ExternalTrafficPolicy HealthCheckNodePort PublishNotReadyAddresses AllocateLoadBalancerNodePorts LoadBalancerClass InternalTrafficPolicy TrafficDistribution",
    ),
    (
        "CSIDriverSpec",
        "AttachRequired FSGroupPolicy PodInfoOnMount VolumeLifecycleModes StorageCapacity TokenRequests RequiresRepublish SELinuxMount NodeAllocatableUpdatePeriodSeconds ServiceAccountTokenInSecrets",
    ),
];
/// What the API has in a pod's `spec`, and upstream in its security context.
const OF_THE_HOST: [&str; 5] = [
    "hostNetwork",
    "hostPID",
    "hostIPC",
    "shareProcessNamespace",
    "hostUsers",
];

enum Part {
    Plain(String),
    List(Vec<Part>),
    Fields(Fields),
}

type Fields = Vec<(String, Part)>;

/// On one line. `kind` is a type's OpenAPI name; of Kubernetes' own groups, from the group on: `core.v1.Taint`.
pub fn text(kind: &str, value: &Value) -> String {
    let mut out = String::new();
    part_of(kind, value).write(None, &mut out);
    out
}

/// With a line for each field.
pub fn lines(kind: &str, value: &Value) -> String {
    let mut out = String::new();
    part_of(kind, value).write(Some(0), &mut out);
    out
}

/// The type of that name, as [`text`] takes it.
pub fn type_id(kind: &str) -> Option<TypeId> {
    schema::by_name(&format!("io.k8s.api.{kind}")).or_else(|| schema::by_name(kind))
}

fn part_of(kind: &str, value: &Value) -> Part {
    match type_id(kind) {
        Some(id) => Part::Fields(message(id, value)),
        None => plain(value),
    }
}

/// As Go writes JSON: safe within HTML.
fn quoted(value: &Value) -> String {
    let text = value.to_string();
    text.replace('&', "\\u0026")
        .replace('<', "\\u003c")
        .replace('>', "\\u003e")
}

fn plain(value: &Value) -> Part {
    match value {
        Value::Array(items) => Part::List(items.iter().map(plain).collect()),
        Value::Object(map) => Part::Fields(map.iter().map(|(k, v)| (k.clone(), plain(v))).collect()),
        other => Part::Plain(quoted(other)),
    }
}

fn name(of: &Type, json: &str) -> String {
    let rbd: &[_] = if of.short_name().starts_with("RBD") {
        &NAMES_OF_RBD
    } else {
        &[]
    };
    let known = rbd.iter().chain(&NAMES).find(|(api, _)| *api == json);
    known.map_or_else(
        || {
            let (first, rest) = json.split_at_checked(1).unwrap_or_default();
            format!("{}{rest}", first.to_ascii_uppercase())
        },
        |(_, go)| (*go).to_owned(),
    )
}

fn message(id: TypeId, value: &Value) -> Fields {
    let of = schema::get(id);
    // These have no other form inside.
    if of.name.starts_with("io.k8s.apimachinery") {
        let shown = |f: &&Field| !(f.omit_empty && keelson_machinery::tree::is_empty(&value[f.json]));
        let fields = of.fields.iter().filter(shown);
        return fields.map(|f| (f.json.to_owned(), part(f, &value[f.json]))).collect();
    }
    let mut fields = Fields::new();
    // Messages have the form of the oldest version. A later field appears only if it is set.
    let is_shown = |field: &&Field| {
        field.exists_in(KubernetesVersion::OLDEST) || field.is_inlined() || !value[field.json].is_null()
    };
    for f in of.fields.iter().filter(is_shown) {
        match f.message() {
            Some(id) if f.is_inlined() => fields.extend(message(id, value)),
            Some(id) if f.json == "metadata" => fields.extend(message(id, &value[f.json])),
            Some(id) if of.short_name() == "PodSpec" && f.json == "securityContext" => {
                let mut context = message(id, &value[f.json]);
                let host = of.fields.iter().filter(|f| OF_THE_HOST.contains(&f.json));
                context.extend(host.map(|f| (name(of, f.json), part(f, &value[f.json]))));
                fields.push((name(of, f.json), Part::Fields(ordered("PodSecurityContext", context))));
            }
            _ => fields.push((name(of, f.json), part(f, &value[f.json]))),
        }
    }
    ordered(of.short_name(), fields)
}

fn ordered(kind: &str, mut fields: Fields) -> Fields {
    let Some((_, order)) = ORDERS.iter().find(|(k, _)| *k == kind) else {
        return fields;
    };
    let place = |field: &str| order.split(' ').position(|name| name == field);
    fields.retain(|(name, _)| place(name).is_some());
    fields.sort_by_key(|(name, _)| place(name));
    fields
}

fn part(f: &Field, value: &Value) -> Part {
    keelson_machinery::work::step(1);
    match (f.shape, value) {
        (_, Value::Null) => zero(f),
        (Shape::List, Value::Array(items)) => Part::List(items.iter().map(|v| one(f, v)).collect()),
        (Shape::Map, Value::Object(map)) => Part::Fields(map.iter().map(|(k, v)| (k.clone(), one(f, v))).collect()),
        _ => one(f, value),
    }
}

fn one(f: &Field, value: &Value) -> Part {
    match f.kind {
        Kind::Message(id) => Part::Fields(message(id, value)),
        Kind::Quantity => {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            Part::Plain(quoted(&quantity::canonicalize(&text).unwrap_or(text).into()))
        }
        _ => plain(value),
    }
}

/// What Go has where nothing was given.
fn zero(f: &Field) -> Part {
    if f.pointer || f.shape != Shape::Single {
        return Part::Plain("null".into());
    }
    let text = match f.kind {
        Kind::Message(id) => return Part::Fields(message(id, &Value::Null)),
        Kind::String => "\"\"",
        Kind::Bool => "false",
        Kind::Int32 | Kind::Int64 | Kind::Double | Kind::IntOrString => "0",
        Kind::Quantity => "\"0\"",
        _ => "null",
    };
    Part::Plain(text.into())
}

impl Part {
    fn write(&self, indent: Option<usize>, out: &mut String) {
        let (brackets, count) = match self {
            Part::Plain(text) => return out.push_str(text),
            Part::List(items) => (['[', ']'], items.len()),
            Part::Fields(fields) => (['{', '}'], fields.len()),
        };
        let inner = indent.map(|n| n + 1);
        let new_line = |indent: Option<usize>, out: &mut String| {
            if let Some(n) = indent.filter(|_| count > 0) {
                out.push('\n');
                out.extend(std::iter::repeat_n(' ', n));
            }
        };
        out.push(brackets[0]);
        for i in 0..count {
            if i > 0 {
                out.push(',');
            }
            new_line(inner, out);
            match self {
                Part::List(items) => items[i].write(inner, out),
                Part::Fields(fields) => {
                    out.push_str(&quoted(&fields[i].0.as_str().into()));
                    out.push_str(if indent.is_some() { ": " } else { ":" });
                    fields[i].1.write(inner, out);
                }
                Part::Plain(_) => {}
            }
        }
        new_line(indent, out);
        out.push(brackets[1]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nothing_is_left_out() {
        let taint = json!({"key": "a", "effect": "NoSchedule"});
        assert_eq!(
            text("core.v1.Taint", &taint),
            r#"{"Key":"a","Value":"","Effect":"NoSchedule","TimeAdded":null}"#
        );
        let claims = json!({"requests": {"cpu": 1}});
        assert_eq!(
            lines("core.v1.VolumeResourceRequirements", &claims),
            "{\n \"Limits\": null,\n \"Requests\": {\n  \"cpu\": \"1\"\n }\n}"
        );
    }

    #[test]
    fn pods_have_the_host_in_their_security_context() {
        let shown = text("core.v1.PodSpec", &json!({"hostNetwork": true, "containers": []}));
        assert!(
            shown.contains(r#""SecurityContext":{"HostNetwork":true,"HostPID":false,"#),
            "{shown}"
        );
        assert!(shown.starts_with(r#"{"Volumes":null,"InitContainers":null,"Containers":[],"#));
    }
}
