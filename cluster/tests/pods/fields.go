package main

import (
	"maps"
	"reflect"
	"slices"

	core "k8s.io/api/core/v1"
)

// unsetFields returns each TYPE.FIELD below a pod's spec that no case sets and that unset-fields.txt does not excuse.
func unsetFields(cases []*Case) []string {
	isSet := map[string]bool{}
	var walk func(reflect.Value)
	walk = func(value reflect.Value) {
		switch value.Kind() {
		case reflect.Pointer:
			walk(value.Elem())
		case reflect.Slice:
			for i := range value.Len() {
				walk(value.Index(i))
			}
		case reflect.Struct:
			if value.Type().PkgPath() != reflect.TypeFor[core.Pod]().PkgPath() {
				return
			}
			for i := range value.NumField() {
				name := value.Type().Name() + "." + value.Type().Field(i).Name
				isSet[name] = isSet[name] || !value.Field(i).IsZero()
				walk(value.Field(i))
			}
		}
	}
	for _, c := range cases {
		walk(reflect.ValueOf(c.pod().Spec))
	}
	excused := readPatterns("unset-fields.txt")
	maps.DeleteFunc(isSet, func(name string, set bool) bool { return set || excused.find(name) != nil })
	return slices.Sorted(maps.Keys(isSet))
}
