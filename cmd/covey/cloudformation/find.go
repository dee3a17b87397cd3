package cloudformation

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
)

// Find returns the templates of a project: those of its previous import, which may be nil, or else what a build tool has written.
func Find(project fs.FS, previous *Previous) ([]string, error) {
	glob := func(pattern string) []string {
		found, _ := fs.Glob(project, pattern) // the pattern is valid
		return found
	}
	missing := func(name string) bool {
		_, err := fs.Stat(project, name)
		return err != nil
	}
	const built = ".aws-sam/build/template.yaml"
	sources := []string{"template.yaml", "template.yml", "template.json"}
	if previous != nil && len(previous.Templates) > 0 && !slices.ContainsFunc(previous.Templates, missing) {
		if builtSince := len(previous.Templates) == 1 && slices.Contains(sources, previous.Templates[0]) && !missing(built); !builtSince {
			return previous.Templates, nil
		}
	}
	for _, pattern := range append([]string{built, "cdk.out/*.template.json", ".serverless/cloudformation-template-update-stack.json"}, sources...) {
		found := glob(pattern)
		if len(found) > 1 { // they may be stages of one stack
			return nil, fmt.Errorf("there are several stacks; name those that form the app: covey import %s", strings.Join(found, " "))
		} else if len(found) == 1 {
			return found, nil
		}
	}
	switch {
	case len(glob("serverless.*")) > 0:
		return nil, errors.New("there is no template yet; run `serverless package` first")
	case !missing("cdk.json"):
		return nil, errors.New("there is no template yet; run `cdk synth` first")
	}
	return nil, errors.New("there is no template.yaml here; name the TEMPLATE")
}
