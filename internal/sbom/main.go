// Command sbom prints the bill of materials of a covey binary, as CycloneDX JSON:
//
//	sbom BINARY VERSION [LICENSE-NAME-VERSION...]
//
// The binary names its Go modules. The license files name the npm packages that it embeds.
// The output has no time and no serial number, so that a release is reproducible.
package main

import (
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

type component struct {
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl"`
}

var licenseName = regexp.MustCompile(`^LICENSE-(.+)-(\d[\d.]*)$`)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("name a binary and its version")
	}
	info, err := buildinfo.ReadFile(args[0])
	if err != nil {
		return err
	}
	components, err := libraries(info, args[2:])
	if err != nil {
		return err
	}
	program := library("golang", info.Main.Path, args[1])
	program.Type = "application"
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	return out.Encode(map[string]any{
		"bomFormat":   "CycloneDX",
		"specVersion": "1.6",
		"version":     1,
		"metadata":    map[string]any{"component": program},
		"components":  components,
	})
}

// libraries lists the third-party code in a binary.
func libraries(info *buildinfo.BuildInfo, licenses []string) ([]component, error) {
	all := []component{library("golang", "stdlib", strings.TrimPrefix(info.GoVersion, "go"))}
	for _, module := range info.Deps {
		if !strings.HasPrefix(module.Path, info.Main.Path+"/") {
			all = append(all, library("golang", module.Path, module.Version))
		}
	}
	for _, file := range licenses {
		match := licenseName.FindStringSubmatch(filepath.Base(file))
		if match == nil {
			return nil, fmt.Errorf("rename %s to LICENSE-NAME-VERSION, after its npm package", file)
		}
		all = append(all, library("npm", strings.ToLower(match[1]), match[2]))
	}
	return all, nil
}

func library(ecosystem, name, version string) component {
	purl := fmt.Sprintf("pkg:%s/%s@%s", ecosystem, name, url.QueryEscape(version))
	return component{Type: "library", Name: name, Version: version, PURL: purl}
}
