//! Whether the runtime injects CDI devices. CRI has no field that says so, and a containerd that cannot do it starts
//! the container without them.
use crate::cri::Cri;
use serde_json::Value;

pub async fn check(cri: &Cri) -> Result<(), String> {
    let runtime = cri.version().await.map_err(|e| e.to_string())?;
    if runtime.runtime_name != "containerd" {
        return Ok(());
    }
    let config = cri.configuration().await.map_err(|e| e.to_string())?;
    check_containerd(&runtime.runtime_version, &config)
}

fn check_containerd(version: &str, config: &str) -> Result<(), String> {
    let parts = version.trim_start_matches('v').split(['.', '-', '~', '+']);
    let numbers: Vec<u32> = parts.take(3).map_while(|part| part.parse().ok()).collect();
    if numbers.len() == 3 && numbers[..] < [1, 7, 2][..] {
        return Err(format!("containerd {version} does not support CDI; 1.7.2 and later do"));
    }
    if serde_json::from_str::<Value>(config).is_ok_and(|config| config["enableCDI"] == false) {
        return Err("CDI is switched off in containerd; set enable_cdi = true".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn by_version_and_configuration() {
        for (version, config, supported) in [
            ("1.6.20~ds1", "{}", false),
            ("v1.7.24", r#"{"enableCDI":false}"#, false),
            ("v1.7.24", r#"{"enableCDI":true}"#, true),
            ("v2.1.0", "", true),
            ("1a2b3c", "", true),
        ] {
            assert_eq!(
                super::check_containerd(version, config).is_ok(),
                supported,
                "{version} {config}"
            );
        }
    }
}
