package cloudformation

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Find returns the template of a project: what a build tool has written, or else its source.
func Find(project fs.FS) (string, error) {
	glob := func(pattern string) []string {
		found, _ := fs.Glob(project, pattern) // the pattern is valid
		return slices.DeleteFunc(found, func(name string) bool { return strings.HasSuffix(name, ".nested.template.json") })
	}
	const built = ".aws-sam/build/template.yaml cdk.out/*.template.json .serverless/cloudformation-template-update-stack.json"
	for pattern := range strings.FieldsSeq(built + " template.yaml template.yml template.json") {
		found := glob(pattern)
		if len(found) > 1 { // they may be stages of one stack
			return "", fmt.Errorf("there are several stacks; name those that form the app: covey import %s", strings.Join(found, " "))
		} else if len(found) == 1 {
			return found[0], nil
		}
	}
	switch {
	case len(glob("serverless.*")) > 0:
		return "", errors.New("there is no template yet; run `serverless package` first")
	case len(glob("cdk.json")) > 0:
		return "", errors.New("there is no template yet; run `cdk synth` first")
	}
	return "", errors.New("there is no template.yaml here; name the TEMPLATE")
}

var buildOutput = regexp.MustCompile(`(^|/)(\.aws-sam/build|cdk\.out|\.serverless)$`)

// SourceFolder returns the folder of the project that has written a template, or else the template's own.
func SourceFolder(template string) string {
	return path.Clean(buildOutput.ReplaceAllString(path.Dir(template), ""))
}

// checkBuild warns of a template that is older than the one that it was built from. Copying the files can have that effect too.
func (tmpl *template) checkBuild() {
	t := tmpl.t
	sources, command := "template.y*ml", "sam build"
	if path.Base(path.Dir(tmpl.file)) == ".serverless" {
		sources, command = "serverless.*", "serverless package"
	} else if !strings.HasSuffix(tmpl.file, ".aws-sam/build/template.yaml") {
		return
	}
	built, err := fs.Stat(t.Project, tmpl.file)
	names, _ := fs.Glob(t.Project, path.Join(SourceFolder(tmpl.file), sources)) // an odd name matches nothing
	for _, name := range names {
		if source, unreadable := fs.Stat(t.Project, name); err == nil && unreadable == nil && source.ModTime().After(built.ModTime()) {
			t.Warnings = append(t.Warnings, fmt.Sprintf("%s is newer than %s, which is what Covey translates; run `%s`", name, tmpl.file, command))
		}
	}
}
