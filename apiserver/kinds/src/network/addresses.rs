//! Cluster addresses as objects: IPAddresses and ServiceCIDRs.
use super::super::field::{Errors, Field};
use super::super::{Context, Strategy, internal, ip, names};
use keelson_machinery::tree::items;
use serde_json::Value;

pub struct IpAddress;

impl Strategy for IpAddress {
    fn validate(&self, _c: &Context<'_>, root: &Field, e: &mut Errors) {
        let spec = root.at("spec");
        let parent = spec.at("parentRef");
        if !parent.is_set() {
            parent.required("", e);
            return;
        }
        parent.at("group").valid_or_empty(names::dns_subdomain, e);
        for (key, required) in [("resource", true), ("name", true), ("namespace", false)] {
            let field = parent.at(key);
            if !field.text().is_empty() {
                field.each(names::path_segment(field.text(), false), e);
            } else if required {
                field.required("", e);
            }
        }
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, errors: &mut Errors) {
        self.validate(c, root, errors);
        let before = &old["spec"]["parentRef"];
        root.at("spec")
            .at("parentRef")
            .immutable_type("networking.v1.ParentReference", before, errors);
    }

    fn name_rule(&self) -> names::Rule {
        names::Rule::IpAddress
    }
}

pub struct ServiceCidr;

fn ranges(list: &Field, errors: &mut Errors) {
    match list.len() {
        0 => return list.required("at least one CIDR required", errors),
        1 | 2 => {}
        _ => {
            let spec = serde_json::json!({ "cidrs": list.value });
            let shown = internal::text("networking.v1.ServiceCIDRSpec", &spec);
            return list.invalid_shown(&shown, "may only hold up to 2 values", errors);
        }
    }
    let mut parsed = Vec::new();
    for range in list.items() {
        ip::canonical_range(&range, errors);
        parsed.push(ip::parse_range(range.text()).map(|(address, _)| address));
    }
    if parsed.iter().all(Option::is_some) && !ip::are_of_different_families(&parsed) {
        let why = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
        list.invalid(why, errors);
    }
}

impl Strategy for ServiceCidr {
    fn validate(&self, _c: &Context<'_>, root: &Field, errors: &mut Errors) {
        ranges(&root.at("spec").at("cidrs"), errors);
    }

    fn validate_update(&self, c: &Context<'_>, root: &Field, old: &Value, e: &mut Errors) {
        if !c.subresource.is_empty() {
            return;
        }
        let spec = root.at("spec");
        let (list, before) = (spec.at("cidrs"), items(&old["spec"]["cidrs"]));
        // A second range of the other family may be added.
        let grows = (before.len(), list.len()) == (1, 2);
        if before.len() != list.len() && !grows {
            list.invalid("field is immutable", e);
            return;
        }
        for (range, was) in list.items().zip(before) {
            range.immutable(was, e);
        }
        if grows {
            ranges(&list, e);
        }
    }
}
