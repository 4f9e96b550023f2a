package main

import (
	"path"
	"slices"

	"go.yaml.in/yaml/v3"
)

type objectReference struct{ Kind, Namespace, Name string }

func (o objectReference) String() string {
	return path.Join(o.Kind, o.Namespace, o.Name)
}

type policyRule struct {
	Verbs, Resources []string
	APIGroups        []string `yaml:"apiGroups"`
	ResourceNames    []string `yaml:"resourceNames"`
	NonResourceURLs  []string `yaml:"nonResourceURLs"`
}

// targets returns each URL, GROUP/RESOURCE or GROUP/RESOURCE@NAME that a rule covers.
func (rule policyRule) targets() []string {
	targets := slices.Clone(rule.NonResourceURLs)
	for _, group := range rule.APIGroups {
		if group == "" {
			group = "core"
		}
		for _, resource := range rule.Resources {
			if len(rule.ResourceNames) == 0 {
				targets = append(targets, group+"/"+resource)
			}
			for _, name := range rule.ResourceNames {
				targets = append(targets, group+"/"+resource+"@"+name)
			}
		}
	}
	return targets
}

// extractRoles returns one fact for each role and target, so that it does not matter how upstream groups its rules.
func extractRoles(source *release) []fact {
	const directory = "kubernetes/plugin/pkg/auth/authorizer/rbac/bootstrappolicy/testdata/"
	var facts []fact
	verbs := map[string][]string{}
	for _, name := range append(source.glob(directory+"*-roles.yaml"), source.glob(directory+"*-bindings.yaml")...) {
		var list struct {
			Items []struct {
				Kind     string
				Metadata objectReference
				Rules    []policyRule
				RoleRef  objectReference `yaml:"roleRef"`
				Subjects []objectReference
			}
		}
		must(name, yaml.Unmarshal(source.read(name), &list))
		for _, item := range list.Items {
			object := path.Join(item.Kind, item.Metadata.String())
			for _, rule := range item.Rules {
				for _, target := range rule.targets() {
					verbs[object+"|"+target] = append(verbs[object+"|"+target], rule.Verbs...)
				}
			}
			for _, subject := range item.Subjects {
				binding := fact{name: object + "|" + subject.String()}
				binding.set("role", item.RoleRef.String())
				facts = append(facts, binding)
			}
		}
	}
	for name, allowed := range verbs {
		slices.Sort(allowed)
		grant := fact{name: name}
		grant.set("verbs", slices.Compact(allowed)...)
		facts = append(facts, grant)
	}
	return sorted(facts)
}
