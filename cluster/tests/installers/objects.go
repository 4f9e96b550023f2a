package main

import (
	"context"
	_ "embed"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

//go:embed chart/crds/greetings.yaml
var definition string

// object parses a manifest of this program.
func object(manifest string) *unstructured.Unstructured {
	o := &unstructured.Unstructured{}
	if err := yaml.Unmarshal([]byte(manifest), o); err != nil {
		panic(err)
	}
	return o
}

// greeting is the Greeting of the scenarios in one version; fields is the rest of its manifest.
func greeting(version, fields string) *unstructured.Unstructured {
	return object(fmt.Sprintf(
		"{apiVersion: tests.keelson.dev/%s, kind: Greeting, metadata: {name: greeting, namespace: default}, %s}",
		version, fields))
}

// hasField reads an object from the server and compares one of its fields.
func hasField(ctx context.Context, c client.Client, o *unstructured.Unstructured, want any, path ...string) error {
	if err := c.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
		return err
	}
	got, _, err := unstructured.NestedFieldNoCopy(o.Object, path...)
	if err != nil {
		return err
	}
	return expect(got, want)
}

func isGone(ctx context.Context, c client.Client, o client.Object) error {
	if err := c.Get(ctx, client.ObjectKeyFromObject(o), o); !apierrors.IsNotFound(err) {
		return fmt.Errorf("want NotFound, got %v", err)
	}
	return nil
}
