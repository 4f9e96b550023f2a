//! `--service-cluster-ip-range`.

use ipnet::IpNet;

/// One range, or one of each IP family.
#[derive(Clone, Copy)]
pub struct ServiceRanges {
    pub primary: IpNet,
    pub secondary: Option<IpNet>,
}

pub fn parse(text: &str) -> Result<ServiceRanges, String> {
    let range = |part: &str| match part.trim().parse::<IpNet>() {
        Ok(range) if range.max_prefix_len() - range.prefix_len() >= 2 => Ok(range),
        Ok(range) => Err(format!("{range} is too small")),
        Err(_) => Err(format!("{part:?} is not a range such as 10.96.0.0/16")),
    };
    let (primary, secondary) = match text.split(',').map(range).collect::<Result<Vec<_>, _>>()?[..] {
        [only] => (only, None),
        [first, second] if first.addr().is_ipv4() != second.addr().is_ipv4() => (first, Some(second)),
        _ => return Err("give one range, or one of each IP family".into()),
    };
    Ok(ServiceRanges { primary, secondary })
}
