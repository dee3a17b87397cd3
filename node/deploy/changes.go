package deploy

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/appconfig"
	"github.com/covey-dev/covey/node/client/wire"
)

// SettingsOf returns a configuration as a JSON object, with the values of its variables.
func SettingsOf(cfg *clusterpb.VersionConfig, env map[string]string) (settings map[string]any) {
	spec := appconfig.SpecOf(cfg)
	spec.Env = env
	text, _ := json.Marshal(spec) // it holds only strings and numbers
	_ = json.Unmarshal(text, &settings)
	return settings
}

// ConfigChanges lists the settings in which two versions differ, without the values of variables.
func ConfigChanges(before *clusterpb.VersionConfig, beforeEnv map[string]string, after *clusterpb.VersionConfig, afterEnv map[string]string) []wire.Change {
	textsOf := func(cfg *clusterpb.VersionConfig, env map[string]string) map[string]string {
		texts := settingTexts(SettingsOf(cfg, env))
		for _, a := range cfg.GetArtifacts() {
			texts["image"] = a.GetImage().GetReference()
		}
		return texts
	}
	all := diff(textsOf(before, beforeEnv), textsOf(after, afterEnv))
	for i, c := range all {
		if strings.HasPrefix(c.Setting, "env.") {
			if c.From != "" {
				all[i].From = wire.Redacted
			}
			if c.To != "" {
				all[i].To = wire.Redacted
			}
		}
	}
	return all
}

// ExecutionWarnings says which changes of access do not reach the open executions of a durable version.
func ExecutionWarnings(before *state.Version, changes []wire.Change) (warnings []string) {
	for _, c := range changes {
		if before.Config.GetDurable() && (c.Setting == "network" || c.Setting == "permissions") {
			warnings = append(warnings, fmt.Sprintf("any open executions of %s keep the old %s list, although they get new secrets; "+
				"to move them, run `covey execution resume %[1]s --open --version live`",
				before.Key.FunctionKey(), c.Setting))
		}
	}
	return warnings
}

// diff lists the texts that differ, by name.
func diff(from, to map[string]string) (all []wire.Change) {
	names := maps.Clone(from)
	maps.Copy(names, to)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if from[name] != to[name] {
			all = append(all, wire.Change{Setting: name, From: from[name], To: to[name]})
		}
	}
	return all
}

// shortHash returns a short hash to show in place of a long text, or "" for an empty text.
func shortHash(text string) string {
	if text == "" {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(text)))
}

// settingTexts returns the settings under the names of their flags. The entries of a map
// are separate settings, such as env.TOKEN.
func settingTexts(settings map[string]any) map[string]string {
	texts := map[string]string{}
	add := func(name string, value any) {
		text, _ := jsonv2.Marshal(value, jsonv2.Deterministic(true)) // it came from JSON
		texts[name] = string(text)
	}
	for field, value := range settings {
		name := strings.ReplaceAll(field, "_", "-")
		number, _ := value.(float64)
		if entries, ok := value.(map[string]any); ok {
			for key, entry := range entries {
				add(name+"."+key, entry)
			}
		} else if name, ok := strings.CutSuffix(name, "-ms"); ok {
			texts[name] = setting.Millis(number).String()
		} else if name, ok := strings.CutSuffix(name, "-bytes"); ok {
			texts[name] = setting.Bytes(number).String()
		} else if name != "artifacts" {
			add(name, value)
		}
	}
	return texts
}

// settingChanges lists the settings that differ. The lists need not have the same ones.
func settingChanges(before, after setting.List) []wire.Change {
	texts := func(own, other setting.List) map[string]string {
		all := map[string]string{}
		for _, s := range own {
			twin, ok := other.Find(s.Name)
			setInOther := ok && twin.IsSet()
			if s.IsSet() || setInOther {
				all[s.Name] = fmt.Sprint(s.Get())
			}
		}
		return all
	}
	return diff(texts(before, after), texts(after, before))
}

func connectionChanges(before, after *clusterpb.Connection) []wire.Change {
	texts := func(c *clusterpb.Connection) map[string]string {
		return map[string]string{
			"url": c.GetUrl(), "passwordSecret": c.GetPasswordSecret(), "keySecret": c.GetKeySecret(),
			"serverCA": shortHash(c.GetCa()), "clientCert": shortHash(c.GetCertificate()),
		}
	}
	return diff(texts(before), texts(after))
}

// codeOf returns a short text that identifies a version's code for all platforms.
func codeOf(cfg *clusterpb.VersionConfig) string {
	var all []string
	for _, a := range cfg.GetArtifacts() {
		text := fmt.Sprintf("%.16s", strings.TrimPrefix(a.GetDigest(), "sha256:"))
		if len(a.GetParts()) > 0 {
			text += fmt.Sprintf("/%.8x", sha256.Sum256([]byte(strings.Join(state.PartDigests(a), " "))))
		}
		if a.GetInterpreter() != "" {
			text += " for " + a.GetInterpreter()
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return strings.Join(all, "+")
}
