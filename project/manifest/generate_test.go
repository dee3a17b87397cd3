package manifest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/runtimeinfo"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/test/settingtest"
	"github.com/covey-dev/covey/test/testenv"
)

const (
	provisionedHelp = "Instances to keep warm: a number, or a list of windows for certain times of the week."
	durableHelp     = "Runs every call as a durable execution, which can wait for days: true, or a mapping of settings."
	defaultsHelp    = "Settings for the function's tasks, where their code does not say otherwise."
	tasksHelp       = "Settings that override what the code declares, by the task's name. Each task may also have `triggers`."
	triggersHelp    = "The function's triggers, by name. `covey deploy` creates them and any missing sources that they refer to."
	permissionsHelp = "What the function may do, as lines of KIND/NAME: ACTIONS. Without the list, it may use all of its app's resources."
	sourcesHelp     = "Settings of event sources, keyed by KIND/NAME. In a function's file, settings that you leave out stay unchanged. In an app's file, they are reset to their defaults."
	functionsHelp   = "The app's functions, by name. Each is either a mapping with the keys of a function, or just the path of the function's folder."
	appTriggersHelp = "Triggers that name their recipient with `to`. They have the same keys as a function's."
	connectionsHelp = "Connections to Kafka, NATS and PostgreSQL, by name. One without a URL, written {}, must already exist."
	stacksHelp      = "Templates of SAM or CloudFormation, by the stack's name. Each deploy translates them, and the file's other keys override the result, as a profile does."
	profilesHelp    = "Overrides that --profile NAME selects. Mappings are merged by key, null removes a key, and all else is replaced."
	sourceName      = "[A-Za-z0-9]([A-Za-z0-9_.-]{0,61}[A-Za-z0-9])?$"
)

type schema = setting.Schema

func folderSetting() setting.Setting {
	return setting.Setting{Name: "folder", Value: new(string), Help: "directory that the function's paths are relative to; a covey.yaml there is read too, and several functions can share one directory"}
}

func fileKeys(settings setting.List) setting.List {
	return slices.DeleteFunc(settings, func(s setting.Setting) bool { return s.NoFile })
}

func objectSchema(settings setting.List, keywords schema) schema {
	properties := schema{}
	for _, s := range fileKeys(settings) {
		if key, _, nested := strings.Cut(s.Name, "."); nested {
			properties[key] = objectSchema(settings.Under(key), nil)
		} else {
			properties[s.Name] = settingtest.FileSchema(s)
		}
	}
	out := schema{"type": "object", "additionalProperties": false, "properties": properties}
	maps.Copy(out, keywords)
	return out
}

// nullable returns a schema that also accepts null for each key of a mapping, and requires none,
// as the overrides of a profile do.
func nullable(s schema) schema {
	out := schema{}
	for keyword, v := range s {
		switch inner, _ := v.(schema); keyword {
		case "properties", "patternProperties":
			all := schema{}
			for name, p := range inner {
				all[name] = schema{"anyOf": []schema{{"type": "null"}, nullable(p.(schema))}}
			}
			out[keyword] = all
		case "additionalProperties":
			if out[keyword] = v; inner != nil {
				out[keyword] = schema{"anyOf": []schema{{"type": "null"}, nullable(inner)}}
			}
		case "$ref":
			out[keyword] = v.(string) + "Override"
		case "dependentRequired", "dependentSchemas":
		default:
			if keyword != "oneOf" || s["type"] != "object" {
				out[keyword] = v
			}
		}
	}
	return out
}

// fileSchema describes the file of an app if it has the key functions, and otherwise that of a function.
func fileSchema() schema {
	ref := func(name string) schema { return schema{"$ref": "#/$defs/" + name} }
	function := functionSchema()
	keys := function["properties"].(schema)
	defs := schema{"triggers": keys["triggers"], "sources": keys["sources"]}
	keys["triggers"], keys["sources"] = ref("triggers"), ref("sources")
	for _, name := range []string{"additionalProperties", "type"} {
		delete(function, name) // each user of the keys may add some
	}
	defs["function"] = function
	with := func(name string, more schema) schema {
		return schema{"type": "object", "$ref": "#/$defs/" + name, "properties": more, "unevaluatedProperties": false}
	}
	shared := maps.Clone(defs["triggers"].(schema))
	one := maps.Clone(shared["additionalProperties"].(schema))
	one["properties"] = objectSchema(append(trigger.AllSettings(), aliasSetting(nil), targetSetting(new(string))), nil)["properties"]
	shared["description"], shared["additionalProperties"] = appTriggersHelp, one
	app := objectSchema(new(App).settings(), nil)
	delete(app, "additionalProperties")
	folder := settingtest.FileSchema(folderSetting())
	maps.Copy(app["properties"].(schema), schema{
		"sources": ref("sources"), "triggers": shared, "defaults": with("function", schema{}),
		"stacks":      schema{"description": stacksHelp, "type": "object", "additionalProperties": objectSchema(new(Stack).settings(), schema{})},
		"connections": schema{"description": connectionsHelp, "type": "object", "additionalProperties": objectSchema(connectionSettings(new(wire.ConnectionSpec)), nil)},
		"functions": schema{"description": functionsHelp, "type": "object", "additionalProperties": schema{
			"if": schema{"type": "string"}, "else": with("function", schema{"folder": folder}),
		}},
	})
	defs["app"] = app
	for _, name := range slices.Collect(maps.Keys(defs)) {
		defs[name+"Override"] = nullable(defs[name].(schema))
	}
	functions := defs["appOverride"].(schema)["properties"].(schema)
	functions["functions"] = schema{"type": "object", "additionalProperties": schema{
		"if": schema{"type": []string{"string", "null"}}, "else": with("functionOverride", schema{"folder": folder}),
	}}
	withProfiles := func(name, override string) schema {
		return with(name, schema{"profiles": schema{"description": profilesHelp, "type": "object", "additionalProperties": with(override, schema{})}})
	}
	top := func(name string) schema { return withProfiles(name, name+"Override") }
	return schema{
		"$schema":  "https://json-schema.org/draft/2020-12/schema",
		"$id":      "https://github.com/covey-dev/covey/covey.schema.json",
		"$comment": "Generated by make generate. DO NOT EDIT.",
		"title":    FileName,
		"if":       schema{"required": []string{"stacks"}}, "then": withProfiles("appOverride", "appOverride"),
		"else":  schema{"if": schema{"required": []string{"functions"}}, "then": top("app"), "else": top("function")},
		"$defs": defs,
	}
}

func functionSchema() schema {
	var oneKind []schema
	sources := schema{}
	for _, k := range trigger.Kinds() {
		oneKind = append(oneKind, schema{"required": []string{k.Name}})
	}
	for _, k := range trigger.SourceKinds() {
		sources["^"+k.Name+"/"+sourceName] = objectSchema(k.SourceSettings(), nil)
	}
	action := schema{"enum": []string{"send", "receive", "manage", "describe", "get", "put", "delete", "list", "invoke", "inspect", "callback"}}
	window := windowSettings(new(wire.Provision))
	empty := schema{"const": []string{}}
	file := objectSchema(new(Manifest).Settings(), schema{
		"dependentRequired": map[string][]string{"burst": {"rate"}},
		"dependentSchemas": schema{"image": schema{"properties": schema{
			"runtime": schema{"enum": runtimeinfo.ForImages()}, "code": false, "layers": empty, "include": empty, "exclude": empty,
		}}},
	})
	maps.Copy(file["properties"].(schema), schema{
		"durable": schema{"description": durableHelp, "oneOf": []schema{{"type": "boolean"}, objectSchema(new(Manifest).durableSettings(), schema{})}},
		"permissions": schema{"description": permissionsHelp, "type": "array", "items": schema{
			"type": "object", "propertyNames": schema{"pattern": "^(queue|topic|bus|stream|table|bucket|function|connection)/."},
			"additionalProperties": schema{"oneOf": []schema{action, {"type": "array", "minItems": 1, "items": action}}},
		}},
		"provisioned": schema{"description": provisionedHelp, "oneOf": []schema{
			settingtest.FileSchema(window[0]),
			{"type": "array", "items": objectSchema(window, schema{
				"required": []string{"count"}, "dependentRequired": map[string][]string{"from": {"to"}, "to": {"from"}},
			})},
		}},
		"triggers": schema{
			"description": triggersHelp, "type": "object", "propertyNames": schema{"pattern": "^" + sourceName},
			"additionalProperties": objectSchema(append(trigger.AllSettings(), aliasSetting(nil)), schema{"oneOf": oneKind}),
		},
		"sources":      schema{"description": sourcesHelp, "type": "object", "additionalProperties": false, "patternProperties": sources},
		"taskDefaults": objectSchema(appconfig.Task(new(clusterpb.Task)), schema{"description": defaultsHelp}),
	})
	task := objectSchema(appconfig.Task(new(clusterpb.Task)), nil)
	task["properties"].(schema)["triggers"] = schema{"$ref": "#/$defs/triggers"}
	file["properties"].(schema)["tasks"] = schema{"description": tasksHelp, "type": "object", "additionalProperties": task}
	return file
}

func TestGeneratedSchema(t *testing.T) {
	t.Parallel()
	text, err := json.MarshalIndent(fileSchema(), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	testenv.Generated(t, schemaFile, string(text)+"\n")
}

const referenceIntro = `<!-- Generated by make generate. DO NOT EDIT. -->

# covey.yaml

A covey.yaml file describes [a whole app](#app) if it has the key ` + "`functions` or `stacks`" + `, and otherwise one function with its triggers.
Every other key is optional, and [flags](cli.md#covey-deploy) override the file of one function. Editors can check the file against its [JSON Schema](../../project/scaffold/covey.schema.json).

A duration needs a unit: 500ms, 30s, 1m30s, 24h or 7d. A size is a number of bytes or has a unit: 64KiB, 256MiB, 1.5GiB or 2TiB.
A list of one item can be written as a plain string. Write json values as YAML.
`

const referenceExample = `name: pack
runtime: python
memory: 512MiB
triggers:
  orders: {queue: orders, batch: 10, window: 1s, onFailure: topic/failed}
  nightly: {schedule: 0 2 * * *, zone: Europe/Berlin}
sources:
  queue/orders: {ordered: true}
`

func TestGeneratedReference(t *testing.T) {
	t.Parallel()
	if _, err := Parse("example", []byte(referenceExample)); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	section := func(heading, text string, settings setting.List) {
		fmt.Fprintf(&b, "\n%s\n\n%s\n\n| key | type | description |\n| --- | --- | --- |\n", heading, text)
		for _, s := range fileKeys(settings) {
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", s.Name, s.Type(), s.Sentence())
		}
	}
	b.WriteString(referenceIntro + "\n```yaml\n" + referenceExample + "```\n")
	section("## App", "These keys are at the top level of an app's file, beside `sources` and those below. See [apps](../guides/apps.md).", new(App).settings())
	section("### functions", functionsHelp+" `defaults` has the keys that they share. A function also accepts:", setting.List{folderSetting()})
	section("### The app's triggers", appTriggersHelp, setting.List{targetSetting(new(string))})
	section("### connections", connectionsHelp, connectionSettings(new(wire.ConnectionSpec)))
	section("### stacks", stacksHelp+" See [moving from AWS](../guides/from-aws.md).", new(Stack).settings())
	b.WriteString("\n## profiles\n\n" + profilesHelp + "\n")
	section("## Function", "These keys are at the top level of a function's file. Without `runtime`, Covey detects it from the files.", new(Manifest).Settings())
	b.WriteString("\n## permissions\n\n" + permissionsHelp + " See [permissions](../guides/permissions.md).\n")
	section("## taskDefaults and tasks", "`taskDefaults`: "+defaultsHelp+"\n`tasks`: "+tasksHelp+" See [tasks](../guides/tasks.md).", appconfig.Task(new(clusterpb.Task)))
	section("## durable", durableHelp+" See [durable functions](../guides/durable-functions.md).", new(Manifest).durableSettings())
	section("## provisioned", provisionedHelp, windowSettings(new(wire.Provision)))

	// Group the trigger keys by the kinds that accept them.
	var selectors setting.List
	var order []string
	groups := map[string]setting.List{"all": {aliasSetting(nil)}}
	for _, s := range trigger.AllSettings() {
		if trigger.Lookup(s.Name).Name != "" {
			selectors = append(selectors, s)
			continue
		}
		group := kindsWith(s)
		if !slices.Contains(order, group) {
			order = append(order, group)
		}
		groups[group] = append(groups[group], s)
	}
	section("## triggers", triggersHelp+" Each trigger has exactly one of these keys.", selectors)
	for _, group := range order {
		section("### Triggers: "+group, "These triggers also accept:", groups[group])
	}
	fmt.Fprintf(&b, "\n## sources\n\n%s\n", sourcesHelp)
	for _, k := range trigger.SourceKinds() {
		section("### "+k.Name+"/NAME", "This source holds "+k.Summary+".", k.SourceSettings())
	}
	testenv.Generated(t, "../../docs/reference/covey-yaml.md", b.String())
}

func kindsWith(s setting.Setting) string {
	var names []string
	for _, k := range trigger.Kinds() {
		if _, ok := k.Settings().Find(s.Name); ok {
			names = append(names, k.Name)
		}
	}
	if len(names) == len(trigger.Kinds()) {
		return "all"
	}
	return strings.Join(names, ", ")
}
