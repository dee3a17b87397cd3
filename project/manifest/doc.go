// Package manifest reads covey.yaml, which describes a function and its triggers, or a whole app.
// The JSON Schema and docs/reference/covey-yaml.md are generated from the settings
// declared here and in the packages appconfig and trigger.
//
// Parsing is strict, so that a misspelled key cannot silently select a default. All
// problems in a file are reported at once, each with its line and column.
package manifest
