//! The order in which the values of a range are tried. The lowest ones, the static band, come last: they are left to
//! users who name a value (KEP-3070, KEP-3668).
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The least size of a static band. A range of at most this size has none.
const BAND_MIN: u128 = 16;

/// The offsets below `size`: those above the static band from a random one on, then the band.
fn offsets(size: u128, band_divisor: u128, band_max: u128) -> impl Iterator<Item = u128> {
    let band = match size {
        0..=BAND_MIN => 0,
        _ => (size / band_divisor).clamp(BAND_MIN, band_max),
    };
    let start = band + rand::random::<u128>().checked_rem(size - band).unwrap_or(0);
    (start..size).chain(band..start).chain((0..band).rev())
}

/// Every port of an inclusive range, once.
pub fn ports((first, last): (u16, u16)) -> impl Iterator<Item = u16> {
    let size = (u128::from(last) + 1).saturating_sub(first.into());
    offsets(size, 32, 128).filter_map(move |offset| u16::try_from(u128::from(first) + offset).ok())
}

/// Whether a Service may have `ip`. The network address and IPv4's broadcast address are excluded.
pub fn covers(range: &IpNet, ip: IpAddr) -> bool {
    range.contains(&ip) && ip != range.network() && (ip.is_ipv6() || ip != range.broadcast())
}

/// Every address that `range` [`covers`], once.
pub fn addresses(range: IpNet) -> impl Iterator<Item = IpAddr> {
    let size = match range {
        IpNet::V4(range) => range.hostmask().to_bits().saturating_sub(1).into(),
        IpNet::V6(range) => range.hostmask().to_bits(),
    };
    offsets(size, 16, 256).map(move |offset| match range.network() {
        IpAddr::V4(network) => Ipv4Addr::from_bits(network.to_bits() + 1 + offset as u32).into(),
        IpAddr::V6(network) => Ipv6Addr::from_bits(network.to_bits() + 1 + offset).into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn each_address_comes_once_and_the_static_band_last() {
        for (range, count, band) in [
            ("10.0.0.0/32", 0, 0),
            ("10.0.0.0/31", 0, 0),
            ("255.255.255.252/30", 2, 0),
            ("10.0.0.0/24", 254, 16),
            ("10.0.0.0/19", 8190, 256),
            ("fd00::/120", 255, 16),
        ] {
            let range: IpNet = range.parse().unwrap();
            let all: Vec<_> = addresses(range).collect();
            let sorted: BTreeSet<_> = all.iter().filter(|ip| covers(&range, **ip)).collect();
            assert_eq!((all.len(), sorted.len()), (count, count), "{range}");
            assert!(all.iter().rev().take(band).eq(sorted.into_iter().take(band)), "{range}");
        }
        assert!(addresses("::/0".parse().unwrap()).next().is_some());
        assert_eq!(ports((65535, 65535)).collect::<Vec<_>>(), [65535]);
    }
}
