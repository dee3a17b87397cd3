package cloudformation

import (
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/cmd/covey/manifest"
)

// Input is what to translate.
type Input struct {
	// Project is the folder that gets the covey.yaml. Paths in the result start there, and none leaves it.
	Project fs.FS
	// Templates holds paths in Project.
	Templates []string
	App       string
	// Parameters overrides the templates' defaults, and supplies the values that a refusal has asked for.
	Parameters map[string]string
	// Skip lists logical IDs to leave out. ID.EVENT names one event of a SAM function.
	Skip []string
	// Previous is the project's covey.yaml, or nil. The result keeps its profiles.
	Previous *Previous
}

// Result is a translation.
type Result struct {
	// File is a valid covey.yaml. It is empty if a note has the level [Refused].
	File string `json:"file,omitempty"`
	// Code holds the templates' inline code, by the path that File expects it at. A path depends on its content.
	Code map[string]string `json:"code,omitempty"`
	// NeedsAuthorizer means that File expects the scaffold [AuthorizerFolder] in the project.
	NeedsAuthorizer bool `json:"-"`
	// Notes is ordered by level, and then by place.
	Notes []Note `json:"notes"`
}

// translator holds the state of one import.
type translator struct {
	Input
	Result
	// work is what remains of maxWork.
	work int
	// depth counts the evaluations in progress.
	depth int
	noted map[Note]bool

	templates []*template
	kinds     map[string]*kind
	holes     []hole
	// taken maps KIND/NAME to its resource, which is nil for a name that the import has chosen for itself.
	taken map[string]*resource
	// usedInput has the parameters and skipped IDs that a template knows. noEcho has those that must not be recorded.
	usedInput, noEcho map[string]bool
	// origins says where the owner has given a parameter its value, now or in an earlier import: with fromFlag, or in a file.
	origins map[string]string

	functions []*function
	byName    map[string]*function
	queues    map[string]*queue
	// roles has those that state a name.
	roles map[string]*role
	// importedLayers holds the layers of all templates.
	importedLayers []*resource
	// stored holds the secrets and parameters of the templates.
	stored []*resource
	// shields holds the resources that are left out, but may protect an API.
	shields     []*resource
	sources     map[string]*mapping
	triggers    []*trigger
	apis        []*api
	connections []string
	// jwtAuthorizers holds those that a route uses.
	jwtAuthorizers []*authorizer
	// denials come from the policies of resources, and apply to every function.
	denials []statement
	// secrets maps the name of each secret that the user must set to the value that it stands for.
	secrets map[string]string
}

// Import translates templates. It reports every problem as a note, also one that prevents a result.
func Import(in Input) Result {
	t := &translator{
		Input: in, work: maxWork, noted: map[Note]bool{}, kinds: map[string]*kind{}, taken: map[string]*resource{},
		usedInput: map[string]bool{}, noEcho: map[string]bool{}, sources: map[string]*mapping{}, secrets: map[string]string{},
		byName: map[string]*function{}, queues: map[string]*queue{}, roles: map[string]*role{}, origins: map[string]string{},
	}
	t.Result = Result{Code: map[string]string{}, Notes: []Note{}}
	if err := state.CheckAppName(state.AppName(in.App)); err != nil {
		t.note(Refused, nil, "%v; choose another with --app", err)
	}
	for _, name := range in.Templates {
		t.load(name)
	}
	if !t.refused() {
		t.translate()
	}
	if !t.refused() {
		t.File = t.render()
		t.validate()
	}
	if t.refused() {
		// What there is to supply may change with the fix, as a secret does that stands for a missing parameter.
		t.Result = Result{Notes: slices.DeleteFunc(t.Notes, func(n Note) bool { return n.Level == Supply })}
	}
	t.sortNotes()
	return t.Result
}

func (t *translator) translate() {
	all := kinds()
	for i := range all {
		for name := range strings.FieldsSeq(all[i].types) {
			t.kinds[name] = &all[i]
		}
	}
	resources := t.selectResources()
	// Each pass follows the order of the kinds, in which a resource comes after those that it builds on.
	passes := []func(k *kind) func(*translator, *resource){
		func(k *kind) func(*translator, *resource) { return k.declare },
		func(k *kind) func(*translator, *resource) { return k.connect },
	}
	for _, pass := range passes {
		for i := range all {
			for _, r := range resources {
				if do := pass(&all[i]); r.kind == &all[i] && do != nil && t.spend(nodeCost) {
					do(t, r)
				}
			}
		}
	}
	for _, r := range resources {
		t.settle(r.properties, r.kind.shape)
	}
	t.addRoutes()
	t.setIssuers()
	t.finishTriggers()
	for _, f := range t.functions {
		t.grantPolicies(f)
	}
	t.reportUnread()
	t.checkInput()
	if len(t.functions)+len(t.sources) == 0 {
		t.note(Refused, nil, "nothing in %s can run on Covey; `covey import --help` lists what it translates", strings.Join(t.Templates, ", "))
	}
}

// checkInput refuses a flag that has had no effect, since it is most likely misspelled.
func (t *translator) checkInput() {
	for _, name := range slices.Sorted(maps.Keys(t.Parameters)) {
		remembered := t.Previous != nil && t.Previous.Parameters[name] != ""
		if !t.usedInput[name] && !remembered {
			t.note(Refused, nil, "no template has a parameter %s; check its spelling", name)
		}
	}
	for _, id := range t.Skip {
		remembered := t.Previous != nil && slices.Contains(t.Previous.Skip, id)
		if !t.usedInput[id] && !remembered {
			t.note(Refused, nil, "no template has a resource or an event %s to skip; check its spelling", id)
		}
	}
}

// skips reports whether the user has asked to leave out a resource or an event, and notes it.
func (t *translator) skips(id string, n *node) bool {
	if !slices.Contains(t.Skip, id) {
		return false
	}
	t.usedInput[id] = true
	t.leaveOut(n, "--skip names it")
	return true
}

// validate gives the file to the parser that a deploy uses.
func (t *translator) validate() {
	app, err := manifest.ParseApp(manifest.FileName, []byte(t.File), "")
	if err == nil {
		_, err = app.Spec()
	}
	if err == nil {
		return
	}
	for line := range strings.Lines(fmt.Sprint(err)) {
		t.note(Refused, nil, "the result would be invalid: %s; change the template, or leave the resource out with --skip", strings.TrimSpace(line))
	}
}
