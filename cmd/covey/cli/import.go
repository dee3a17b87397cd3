package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/cmd/covey/cloudformation"
	"github.com/covey-dev/covey/cmd/covey/manifest"
	"github.com/covey-dev/covey/cmd/covey/scaffold"
	"github.com/covey-dev/covey/internal/printable"
)

// importer is `covey import`.
type importer struct {
	*session
	parameters, skip []string
	dryRun           bool
	confirm          func(format string, args ...any) error
}

func importCommand(sess *session) *cobra.Command {
	im := &importer{session: sess}
	cmd := &cobra.Command{
		Use:   "import [TEMPLATE...]",
		Short: "Write covey.yaml from SAM or CloudFormation templates",
		Long: `Translate templates of AWS SAM or CloudFormation into the covey.yaml of an app, without a cluster.
Without a TEMPLATE, it takes the output of sam build, cdk synth or serverless package, or else template.yaml.

It carries over functions, layers, APIs, authorizers, queues, topics, buses, schedules, buckets, streams,
tables and policies. It reports what you must supply, what it has left out, and what works differently.
A route is public only if it was open to everyone on AWS.

With --dry-run, it prints the file.

Repeat it after each build. It remembers its arguments, keeps the file's profiles, and asks before it
overwrites other edits. Like a deploy, the result runs the build commands of the project.`,
		Example: `  sam build && covey import && covey deploy
  covey import api.yaml workers.yaml --app shop --parameter Stage=prod
  covey import cdk.out/Shop.template.json --dry-run`,
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return []string{"yaml", "yml", "json", "template"}, cobra.ShellCompDirectiveFilterFileExt
		},
		RunE: im.run,
	}
	f := cmd.Flags()
	f.StringArrayVar(&im.parameters, "parameter", nil, "value of a template's parameter, as NAME=VALUE (repeatable)")
	f.StringSliceVar(&im.skip, "skip", nil, "logical ID of a resource to leave out, or ID.EVENT for an event of a SAM function (repeatable)")
	f.BoolVar(&im.dryRun, "dry-run", false, "print the plan, and change nothing")
	im.confirm = sess.confirmation(cmd)
	return cmd
}

func (im *importer) run(cmd *cobra.Command, args []string) error {
	dir, templates, err := projectOf(args)
	if err != nil {
		return err
	}
	root, err := os.OpenRoot(dir) // so that no link leads out of the project
	if err != nil {
		return usagef("open the project: %w", err)
	}
	defer root.Close() // nothing is buffered
	in, err := im.input(cmd, root, templates)
	if err != nil {
		return err
	}
	result := cloudformation.Import(in)
	if !im.json() {
		im.report(result.Notes)
	} else if err := im.printJSON(result); err != nil {
		return err
	}
	switch {
	case result.File == "":
		return usagef("the import is refused because of the problems reported above; nothing was changed")
	case im.dryRun && im.json():
		return nil
	case im.dryRun:
		_, err := fmt.Fprint(im.env.Stdout, result.File)
		return err
	}
	if in.Previous != nil && in.Previous.Edited {
		if err := im.confirm("overwrite what you have written in %s, except for its profiles", manifest.FileName); err != nil {
			return err
		}
	}
	if err := writeImport(root, result); err != nil {
		return fmt.Errorf("write the import: %w", err)
	}
	im.say("wrote %s for the app %s from %s; next: covey deploy", filepath.Join(dir, manifest.FileName), in.App, strings.Join(in.Templates, ", "))
	im.say("if handlers in Python or JavaScript rely on the AWS SDK that Lambda provides, first run `covey runtime aws-sdk install`, once for the cluster")
	return nil
}

// projectOf returns the folder that gets the covey.yaml, and the templates' paths in it. That is the
// working directory, unless the first template is elsewhere.
func projectOf(args []string) (dir string, templates []string, err error) {
	here, err := os.Getwd()
	if err != nil {
		return "", nil, fmt.Errorf("find the project: %w", err)
	}
	dir = "."
	top := here
	for i, arg := range args {
		if !filepath.IsAbs(arg) {
			arg = filepath.Join(here, arg)
		}
		if name, _ := filepath.Rel(top, arg); i == 0 && !filepath.IsLocal(name) {
			top = buildOutput.ReplaceAllString(filepath.Dir(arg), "")
			dir = top
		}
		name, _ := filepath.Rel(top, arg) // both are absolute
		if !filepath.IsLocal(name) {
			return "", nil, usagef("%s is outside %s; run the import in a folder that holds all templates", args[i], top)
		}
		templates = append(templates, filepath.ToSlash(name))
	}
	return dir, templates, nil
}

var (
	buildOutput  = regexp.MustCompile(`/(\.aws-sam/build|cdk\.out|\.serverless)$`)
	notInAppName = regexp.MustCompile(`[^a-z0-9]+`)
)

// input combines the flags with what the project's covey.yaml remembers.
func (im *importer) input(cmd *cobra.Command, root *os.Root, templates []string) (cloudformation.Input, error) {
	in := cloudformation.Input{Project: root.FS(), Templates: templates, Parameters: map[string]string{}}
	given, err := pairs("parameter", im.parameters)
	if err != nil {
		return in, err
	}
	text, err := root.ReadFile(manifest.FileName)
	if err == nil {
		in.Previous = cloudformation.ReadPrevious(string(text))
		in.App = in.Previous.App
		in.Skip = in.Previous.Skip
		maps.Copy(in.Parameters, in.Previous.Parameters)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return in, fmt.Errorf("read %s: %w", manifest.FileName, err)
	}
	maps.Copy(in.Parameters, given)
	if cmd.Flags().Changed("skip") {
		in.Skip = im.skip
	}
	if flagGiven(cmd, "app") {
		in.App = im.appName
	} else if dir, err := filepath.Abs(root.Name()); err == nil {
		name := notInAppName.ReplaceAllString(strings.ToLower(filepath.Base(dir)), "-")
		in.App = cmp.Or(in.App, strings.Trim(fmt.Sprintf("%.63s", name), "-"))
	}
	if len(templates) == 0 {
		if in.Templates, err = cloudformation.Find(in.Project, in.Previous); err != nil {
			return in, &usageError{err}
		}
	}
	return in, nil
}

func (im *importer) report(notes []cloudformation.Note) {
	headings := map[cloudformation.Level]string{
		cloudformation.Refused: "Refused:",
		cloudformation.Supply:  "Supply these before you deploy:",
		cloudformation.LeftOut: "Left out:",
		cloudformation.Differs: "Different from AWS:",
	}
	// Each function of an app often differs in the same way.
	alike := map[string]int{}
	for _, note := range notes {
		if note.Level == cloudformation.Differs {
			alike[note.Text]++
		}
	}
	said := map[string]bool{}
	for i, note := range notes {
		if i == 0 || note.Level != notes[i-1].Level {
			im.say("%s", headings[note.Level])
		}
		line := printable.Text(note.String(), 4096)
		if alike[note.Text] < 2 {
			im.say("  %s", line)
		} else if !said[note.Text] {
			said[note.Text] = true
			im.say("  %s (%d places; -o json lists them)", line, alike[note.Text])
		}
	}
}

// writeImport adds the files that are missing, and then replaces covey.yaml at once.
func writeImport(root *os.Root, result cloudformation.Result) error {
	missing := func(name string) bool {
		_, err := root.Lstat(name)
		return err != nil // writing then reports any other error, such as a link out of the project
	}
	for _, name := range slices.Sorted(maps.Keys(result.Code)) {
		if !missing(name) {
			continue
		} else if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
			return err
		} else if err := root.WriteFile(name, []byte(result.Code[name]), 0o644); err != nil {
			return err
		}
	}
	if folder := cloudformation.AuthorizerFolder; result.NeedsAuthorizer && missing(folder) {
		template, err := scaffold.Find(folder)
		if err != nil {
			return err
		} else if err := template.Make(filepath.Join(root.Name(), folder), scaffold.Function{Name: folder}); err != nil {
			return err
		}
		// The app's file has its settings, and the example's issuer would only mislead.
		if err := root.Remove(path.Join(folder, manifest.FileName)); err != nil {
			return err
		}
	}
	const draft = "." + manifest.FileName + ".new"
	if err := root.WriteFile(draft, []byte(result.File), 0o644); err != nil {
		return err
	}
	return root.Rename(draft, manifest.FileName)
}
