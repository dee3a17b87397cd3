package manifest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const translation = `app: shop
functions:
  Read:
    code: src
    memory: 512MiB
    env: {A: a, B: b, C: c, D: d}
    triggers:
      Read.Get: {route: GET /a}
  Old: {code: src}
`

func TestOverridesReplaceTheTranslation(t *testing.T) {
	t.Parallel()
	const own = `app: shop
stacks:
  shop: {template: t.yaml, parameters: {Size: 5}}
public: GET /a -> Read
defaults: {memory: 1GiB, env: {A: mine, D: null}}
functions:
  Read: {env: {B: null}, triggers: {Read.Get: {auth: public}}}
  Old: null
  Extra: {code: extra}
profiles:
  test: {app: test, stacks: {shop: {parameters: {Size: 1}}}, functions: {Read: {memory: 300MiB}}}
`
	for profile, want := range map[string][3]string{"": {"shop", "5", "1GiB"}, "test": {"test", "1", "300MiB"}} {
		bare, err := ParseApp(FileName, []byte(own), profile)
		if err != nil || bare.Name != want[0] || bare.Stacks[0].Parameters["Size"] != want[1] {
			t.Fatalf("got %+v, %v", bare, err)
		}
		if _, err := bare.Spec(); err == nil {
			t.Error("an app without its translation could be deployed")
		}
		result, err := ParseTranslated(FileName, []byte(own), profile, Translation{Text: []byte(translation)})
		app, whole := result.App, result.Text
		if err != nil {
			t.Fatal(err)
		}
		printed, err := ParseApp(FileName, whole, "")
		if err != nil {
			t.Fatalf("%v in:\n%s", err, whole)
		}
		for _, a := range []*App{app, printed} {
			slices.SortFunc(a.Functions, func(a, b Function) int { return strings.Compare(b.Name, a.Name) })
			read := a.Functions[0]
			memory, _ := read.Settings().Find("memory")
			got := []string{a.Name, a.Functions[1].Name, fmt.Sprint(memory.Get()), read.Env["A"] + read.Env["B"] + read.Env["C"] + read.Env["D"], read.Triggers["Read.Get"].Auth}
			if strings.Join(got, " ") != want[0]+" Extra "+want[2]+" minec public" {
				t.Errorf("profile %q: got %q from:\n%s", profile, got, whole)
			}
		}
	}
	_, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\nfunctions: {Raed: {memory: 1GiB}}"), "", Translation{Text: []byte(translation)})
	if err == nil || !strings.Contains(err.Error(), "covey.yaml:2:13: no stack has a function Raed") {
		t.Errorf("got %v", err)
	}
}

func TestSetStacksKeepsTheOwnersLines(t *testing.T) {
	t.Parallel()
	const before = "app: shop # ours\nstacks:\n  # The first.\n  a:\n    template: a.yaml # built\n\n# More memory.\ndefaults: {memory:   1GiB}\n"
	_, stacks, err := ParseStacks(FileName, []byte(before))
	if err != nil {
		t.Fatal(err)
	}
	got, err := SetStacks([]byte(before), append(stacks, Stack{Name: "b", Template: "b.yaml"}))
	if want := strings.Replace(before, "built\n", "built\n  b:\n    template: b.yaml\n", 1); err != nil || string(got) != want {
		t.Errorf("got %v and:\n%s", err, got)
	}
}

func TestListsOfATranslationAreNeverLostInSilence(t *testing.T) {
	t.Parallel()
	const translated = `app: shop
sources:
  table/T: {key: [id]}
functions:
  F:
    code: src
    secrets: [K=Key, L]
    permissions:
      - table/T: [get, put]
`
	for own, want := range map[string]string{
		"defaults: {secrets: [X, L=Mine], permissions: [service/ses: call, table/T: list]}": "[K=Key X L=Mine] [table/T: [get, put] service/ses: call table/T: list] []",
		"functions: {F: {secrets: [K=Other, L], permissions: [table/T: [get, put, list]]}}": "] []",
		"functions: {F: {permissions: [table/T: get]}}":                                     "F loses put on table/T;",
		"defaults: {secrets: []}": "F loses K, L;",
	} {
		text := "# Each deploy translates the stacks.\napp: shop\nstacks: {a: {template: t}}\n" + own
		result, err := ParseTranslated(FileName, []byte(text), "", Translation{Text: []byte(translated)})
		if err != nil {
			t.Fatal(err)
		}
		f := result.App.Functions[0]
		if got := fmt.Sprint(f.Secrets, *f.Permissions, result.Warnings); !strings.Contains(got, want) {
			t.Errorf("%s: got %s", own, got)
		}
		if printed := string(result.Text); !strings.HasPrefix(printed, "app: shop\n") || !strings.Contains(printed, "\nfunctions:\n  F:\n    code: src\n") {
			t.Errorf("%s: got:\n%s", own, printed)
		}
	}
}

func TestAnEmptyPermissionsKeyIsReported(t *testing.T) {
	t.Parallel()
	const translated = "app: shop\nfunctions: {F: {code: src, permissions: []}}"
	for _, own := range []string{"defaults:\n  permissions:\n", "functions:\n  F:\n    permissions:\n"} {
		_, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\n"+own), "", Translation{Text: []byte(translated)})
		if err == nil || !strings.Contains(err.Error(), "permissions has no value") {
			t.Errorf("%q: got %v", own, err)
		}
	}
	for _, own := range []string{"defaults: {permissions: null}", "functions: {F: {permissions: null}}"} {
		result, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\n"+own), "", Translation{Text: []byte(translated)})
		if err != nil || !strings.Contains(fmt.Sprint(result.Warnings), "F may use everything") {
			t.Errorf("%q: got %q, %v", own, result.Warnings, err)
		}
	}
}

func TestAliasesCannotMultiplyAFile(t *testing.T) {
	t.Parallel()
	doubling := "defaults:\n  k0: &k0 {}\n"
	for i := range 40 {
		doubling += fmt.Sprintf("  k%d: &k%[1]d {a: *k%d, b: *k%[2]d}\n", i+1, i)
	}
	for _, own := range []string{"defaults: &d {a: *d, b: *d, c: *d}", doubling} {
		_, err := ParseTranslated(FileName, []byte("stacks: {a: {template: t}}\n"+own), "", Translation{Text: []byte(translation)})
		if err == nil || !strings.Contains(err.Error(), "aliases") {
			t.Errorf("%.40q: got %.200v", own, err)
		}
	}
}
