package main

import (
	"log"
	"regexp"
	"strings"
)

// marks are the `+name=value` lines of a comment.
type marks map[string][]string

// A message is a type of a generated.proto file.
type message struct {
	packagePath string
	name        string
	marks       marks
	fields      []messageField
}

type messageField struct {
	name string
	tag  string
	// shape is `list`, `map` or empty.
	shape string
	// valueType is a scalar type of protobuf, or a message's full name such as `api.core.v1.Pod`.
	valueType string
	marks     marks
}

var fieldLine = regexp.MustCompile(`^(optional |repeated |map<string, )([\w.]+)>? (\w+) = (\d+);$`)

func fullName(packagePath, name string) string {
	return strings.ReplaceAll(packagePath, "/", ".") + "." + name
}

// readMessages parses a package's generated.proto, which is regular enough to be read line by line.
func readMessages(source *release, packagePath string) []*message {
	var messages []*message
	pending := marks{}
	for line := range strings.Lines(string(source.read(packagePath + "/generated.proto"))) {
		line = strings.TrimSpace(line)
		if comment, isComment := strings.CutPrefix(line, "//"); isComment {
			if mark, isMark := strings.CutPrefix(strings.TrimSpace(comment), "+"); isMark {
				name, value, _ := strings.Cut(mark, "=")
				pending[name] = append(pending[name], value)
			}
			continue
		}
		if strings.HasPrefix(line, "message ") {
			messages = append(messages, &message{packagePath: packagePath, name: strings.Fields(line)[1], marks: pending})
		} else if parts := fieldLine.FindStringSubmatch(line); parts != nil {
			valueType := strings.ReplaceAll(strings.TrimPrefix(parts[2], ".k8s.io."), "_", "-")
			if !strings.Contains(valueType, ".") && valueType != strings.ToLower(valueType) {
				valueType = fullName(packagePath, valueType)
			}
			shape := map[string]string{"repeated ": "list", "map<string, ": "map"}[parts[1]]
			current := messages[len(messages)-1]
			current.fields = append(current.fields, messageField{parts[3], parts[4], shape, valueType, pending})
		} else if len(messages) > 0 && line != "" && line != "}" {
			log.Fatalf("%s of %s: cannot read %q", packagePath, source.version, line)
		}
		pending = marks{}
	}
	return messages
}
