package cloudformation

import (
	"debug/elf"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/project/manifest"
)

// Input is what to translate.
type Input struct {
	// Project is the folder that gets the covey.yaml. Paths in the result start there, and none leaves it.
	Project fs.FS
	App     string
	// Stacks have paths in Project. Their order has no effect on the app.
	Stacks []manifest.Stack
	// Architecture is what the nodes are assumed to have, as Go names it. If it is empty, the import examines no code.
	Architecture string
}

// Result is a translation.
type Result struct {
	// File is a valid covey.yaml. It is empty if a note has the level [Refused].
	File string `json:"file,omitempty"`
	// Proposals has the routes that check no credentials of the app's users, by name. File makes none of them public.
	Proposals map[string]manifest.Proposal `json:"-"`
	// Code holds the templates' inline code, by the path that File expects it at. A path depends on its content.
	Code map[string]string `json:"code,omitempty"`
	// Addresses says where the app serves each API.
	Addresses []Address `json:"addresses,omitempty"`
	// NeedsAuthorizer means that File expects the code of the scaffold for JWTs in [AuthorizerFolder].
	NeedsAuthorizer bool `json:"-"`
	// Warnings are about the project, and not about a part of a template.
	Warnings []string `json:"warnings,omitempty"`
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
	// nestedStacks counts those that the templates declare.
	nestedStacks int
	kinds        map[string]*kind
	holes        []hole
	// taken maps KIND/NAME to the place of what has that name.
	taken map[string]*node
	// used holds what the templates know among the stacks' entries.
	used map[input]bool
	// machines holds the architectures of each package.
	machines map[string]map[elf.Machine]bool

	functions []*function
	byName    map[string]*function
	queues    map[string]*queue
	// roles has those that state a name.
	roles map[string]*role
	// importedLayers holds the layers of all templates.
	importedLayers []*resource
	// stored holds the secrets and parameters of the templates.
	stored []*resource
	// current is the resource that a pass is translating.
	current *resource
	// shields holds the resources that are left out, but may protect an API.
	shields  []*resource
	sources  map[string]*mapping
	triggers []*trigger
	apis     []*api
	sites    []*site
	// domains holds API Gateway's custom domains by name.
	domains map[string]*resource
	// distributions holds those of CloudFront, and readers what the policies of buckets allow them.
	distributions []*resource
	readers       []reader
	connections   []string
	// jwtAuthorizers holds those that a route uses.
	jwtAuthorizers []*authorizer
	// denials come from the policies of resources, and apply to every function that uses those.
	denials []statement
	secrets map[string][]secretClaim
	// passedOn holds a grant for each service that Covey lacks.
	passedOn map[string]grant
}

// input is a key in the entry of a stack.
type input struct{ stack, kind, name string }

// The kinds of input.
const (
	parameterInput = "parameter"
	skipInput      = "resource or event"
	domainInput    = "API, function URL or distribution"
	waiveInput     = "waiver"
	nameInput      = "derived name"
)

// Import translates stacks. It reports every problem as a note, also one that prevents a result.
func Import(in Input) Result { return run(in).Result }

func run(in Input) *translator {
	t := &translator{
		Input: in, work: maxWork, noted: map[Note]bool{}, kinds: map[string]*kind{}, taken: map[string]*node{},
		used: map[input]bool{}, sources: map[string]*mapping{}, secrets: map[string][]secretClaim{}, domains: map[string]*resource{},
		byName: map[string]*function{}, queues: map[string]*queue{}, roles: map[string]*role{}, machines: map[string]map[elf.Machine]bool{},
		passedOn: map[string]grant{},
	}
	t.Result = Result{Code: map[string]string{}, Proposals: map[string]manifest.Proposal{}, Notes: []Note{}}
	if err := state.CheckAppName(state.AppName(in.App)); err != nil {
		t.note(Refused, nil, "%v; choose another with --app", err)
	}
	all := kinds()
	for i := range all {
		for name := range strings.FieldsSeq(all[i].types) {
			t.kinds[name] = &all[i]
		}
	}
	t.loadStacks()
	if !t.refused() {
		t.translate(all)
	}
	if !t.refused() {
		t.File = t.render()
		t.validate()
	}
	if t.refused() {
		// What there is to supply may change with the fix, as a secret does that stands for a missing parameter.
		t.Result = Result{Warnings: t.Warnings, Notes: slices.DeleteFunc(t.Notes, func(n Note) bool { return n.Level == Supply })}
	}
	t.sortNotes()
	return t
}

func (t *translator) loadStacks() {
	for i := range t.Stacks {
		entry := &t.Stacks[i]
		tmpl := &template{t: t, file: path.Clean(entry.Template), entry: entry, stack: entry.Name}
		if !entry.BareNames {
			tmpl.prefix = entry.Name + "-"
		}
		if tmpl.load() {
			tmpl.checkBuild()
		}
	}
	for i := 0; i < len(t.templates); i++ { // the list grows
		for _, r := range t.templates[i].resources {
			r.nested()
		}
	}
}

func (t *translator) translate(all []kind) {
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
					t.current = r
					do(t, r)
				}
			}
		}
	}
	for _, r := range resources {
		t.settle(r.properties, r.kind.shape)
	}
	t.addRoutes()
	for _, f := range t.functions {
		t.setVariables(f)
	}
	t.setIssuers()
	t.finishTriggers()
	for _, f := range t.functions {
		t.grantPolicies(f)
	}
	t.noteServices()
	t.reportUnread()
	t.checkInput()
	if len(t.functions)+len(t.sources) == 0 {
		t.note(Refused, nil, "nothing in the templates can run on Covey; `covey import --help` lists what it translates")
	}
}

// checkInput refuses an entry's key that has had no effect, since it is most likely misspelled.
func (t *translator) checkInput() {
	for _, s := range t.Stacks {
		for _, name := range s.Waive {
			if !t.used[input{s.Name, waiveInput, name}] {
				t.refuseWaiver(s.Name, name, s.Waive)
			}
		}
		for kind, names := range map[string][]string{
			parameterInput: append(slices.Collect(maps.Keys(s.Parameters)), s.Secrets...), skipInput: s.Skip,
			domainInput: slices.Collect(maps.Keys(s.Domains)), nameInput: slices.Collect(maps.Keys(s.Names)),
		} {
			for _, name := range names {
				if !t.used[input{s.Name, kind, name}] {
					t.note(Refused, nil, "the stack %s has no %s %s; check its spelling, or remove it from covey.yaml", s.Name, kind, name)
				}
			}
		}
	}
}

func (tmpl *template) use(kind, name string) { tmpl.t.used[input{tmpl.entry.Name, kind, name}] = true }

// skips reports whether the owner has asked to leave out a resource or an event.
func (tmpl *template) skips(id string) bool { return slices.Contains(tmpl.entry.Skip, tmpl.path+id) }

// skips is that of the node's template, and notes it.
func (t *translator) skips(id string, n *node) bool {
	if !n.tmpl.skips(id) {
		return false
	}
	n.tmpl.use(skipInput, n.tmpl.path+id)
	t.leaveOut(n, "covey.yaml skips it")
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
