apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: greetings.tests.keelson.dev}
spec:
  group: tests.keelson.dev
  scope: Namespaced
  names: {kind: Greeting, plural: greetings}
  versions:
    - name: v1beta1
      served: true
      storage: false
      subresources: {status: {}}
      schema: &schema
        openAPIV3Schema:
          type: object
          properties:
            spec:
              type: object
              properties:
                word: {type: string, default: hello}
                to: {type: string, maxLength: 10}
            status:
              type: object
              properties:
                observedGeneration: {type: integer}
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema: *schema
