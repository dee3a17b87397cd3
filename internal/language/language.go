// Package language names the versions of languages, such as python3.13, and holds the table of their
// official images. The command line, the state machine and the executor all read names with it.
package language

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// The languages that Covey has an SDK for. Go needs no interpreter, so [All] lacks it.
const (
	Go     = "go"
	Python = "python"
	NodeJS = "nodejs"
)

// Workerd is Cloudflare's engine for Workers.
const Workerd = "workerd"

// Language describes an interpreter or a virtual machine.
type Language struct {
	// Name starts the names of its runtimes.
	Name string
	// Probe is a command whose first line of output has the full version. Its first word is the interpreter.
	Probe []string
	// Launchers lists other programs that start its interpreter, such as npx.
	Launchers []string
	// Current lists the versions in common use, oldest first.
	Current []string

	// Packages is set if the interpreter comes from npm instead of an image. It has an entry for each architecture.
	Packages map[string]Package

	image string // takes the version
}

// Package is a pinned package of npm with a program in its folder bin. It uses the C library of the nodes.
type Package struct {
	// Spec is NAME@VERSION, and Digest the SHA-256 of its tarball.
	Spec, Digest string
}

// WorkerdVersion is the pinned release. Before changing it, test that data survives the change in both directions.
const WorkerdVersion = "1.20261208.1"

// All returns the table of languages. Java and .NET need their compilers, for Covey's Lambda client.
func All() []Language {
	return []Language{
		{
			Name: Python, Probe: []string{"python3", "--version"}, Launchers: []string{"python"},
			Current: []string{"3.11", "3.12", "3.13", "3.14", "3.15"}, image: "python:%s-slim",
		},
		{
			Name: NodeJS, Probe: []string{"node", "--version"}, Launchers: []string{"npm", "npx"},
			Current: []string{"22", "24", "26"}, image: "node:%s-slim",
		},
		{
			Name: "java", Probe: []string{"java", "-Xmx32m", "--version"},
			Current: []string{"11", "17", "21", "25"}, image: "eclipse-temurin:%s-jdk",
		},
		{
			Name: "dotnet", Probe: []string{"dotnet", "--list-runtimes"},
			Current: []string{"8", "10"}, image: "mcr.microsoft.com/dotnet/sdk:%s.0",
		},
		{
			Name: "ruby", Probe: []string{"ruby", "--version"}, Launchers: []string{"bundle"},
			Current: []string{"3.3", "3.4", "4.0"}, image: "ruby:%s-slim",
		},
		{
			Name: Workerd, Probe: []string{"workerd", "--version"}, Current: []string{"1"},
			Packages: map[string]Package{
				"amd64": {"@cloudflare/workerd-linux-64@" + WorkerdVersion, "sha256:6c1fd0a73bdceee5c97a1da456f79cd207ba1df8efbfc4157daaf296af6a1ea1"},
				"arm64": {"@cloudflare/workerd-linux-arm64@" + WorkerdVersion, "sha256:da76288259030e063a736af8a114389da1dbcf8b4f48c95e656dcea94c0b4d01"},
			},
		},
	}
}

// Named returns the language with a name, or the zero value.
func Named(name string) Language {
	for _, l := range All() {
		if l.Name == name {
			return l
		}
	}
	return Language{}
}

// StartedBy returns the name of the language whose interpreter a program is or starts, or "".
func StartedBy(program string) string {
	for _, l := range All() {
		if program == l.Probe[0] || slices.Contains(l.Launchers, program) {
			return l.Name
		}
	}
	return ""
}

// Syntax is a regular expression that all names of runtimes match.
const Syntax = `^([a-z]+)([1-9]\d{0,2}(?:\.\d{1,3})?)(?:-([a-z0-9][a-z0-9-]{0,30}))?$`

var (
	nameSyntax    = regexp.MustCompile(Syntax)
	versionSyntax = regexp.MustCompile(`\d+(\.\d+)*`)
)

// Runtime is a version of a language.
type Runtime struct {
	Language
	// Version is the part that native packages depend on: 3.13 for Python, and 22 for Node.js.
	Version string
	// Variant tells apart images with the same version, as in python3.13-ffmpeg. It may be empty.
	Variant string
}

// PythonRelease is the key of Python's whole version, such as "3.11.2", among the versions that a node reports.
const PythonRelease = "python.release"

// Parse reads the name of a runtime. It also accepts versions that are not Current.
func Parse(name string) (Runtime, error) {
	if parts := nameSyntax.FindStringSubmatch(name); parts != nil {
		if l := Named(parts[1]); l.Name != "" && strings.Count(parts[2], ".") == l.dots() {
			return Runtime{l, parts[2], parts[3]}, nil
		}
	}
	return Runtime{}, fmt.Errorf("%.64q is not a language with its version, such as python3.13, nodejs22, java21, dotnet8, ruby3.4 or python3.13-ffmpeg", name)
}

// Check returns the error of Parse.
func Check(name string) error {
	_, err := Parse(name)
	return err
}

// String returns the name that Parse reads.
func (r Runtime) String() string { return strings.TrimSuffix(r.Name+r.Version+"-"+r.Variant, "-") }

// Image returns the reference of the official image, or describes the packages that replace it. It returns "" for a variant.
func (r Runtime) Image() string {
	if r.Variant != "" {
		return ""
	} else if r.Packages != nil {
		return r.Packages["amd64"].Spec
	}
	return fmt.Sprintf(r.image, r.Version)
}

// VersionIn finds the version in the output of Probe. It returns it whole, and as a [Runtime.Version].
// Both are empty if there is none.
func (l Language) VersionIn(output string) (full, short string) {
	if date, ok := strings.CutPrefix(output, Workerd+" "); ok { // its packages have the version 1.YYYYMMDD.N
		output = "1." + strings.ReplaceAll(date, "-", "")
	}
	full = versionSyntax.FindString(output)
	parts := strings.Split(full, ".")
	return full, strings.Join(parts[:min(len(parts), l.dots()+1)], ".")
}

func (l Language) dots() int { return strings.Count(l.Current[0], ".") }
