package state

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Function is a named set of versions and aliases. It is shared and must not be
// modified.
type Function struct {
	App  AppName
	Name FunctionName
	// Versions is sorted by number and never empty.
	Versions []*Version
	// Aliases is sorted by name, and includes Live unless the function is dormant.
	Aliases []*Alias
	Created time.Time
	// Updated is the time of the last deploy or change of an alias.
	Updated time.Time
	// LastVersion is the highest version number ever assigned.
	LastVersion VersionNumber
}

// Version is a numbered configuration. It is shared and must not be modified.
type Version struct {
	Key VersionKey
	// Hash caches Key.Hash for the invocation path.
	Hash uint64
	// Config has its defaults filled in. Read-only.
	Config  *clusterpb.VersionConfig
	Created time.Time
	// Nonce tells the version from others that had its key: those of deploys that were never
	// committed, and those of a deleted function.
	Nonce uint64
	// Tasks has a copy of the version for each of its tasks, sorted by name. Such a copy has its Task instead.
	Tasks []*Version
	Task  *clusterpb.Task
}

// Alias points to a version or to a weighted pair of versions. It is shared and must
// not be modified.
type Alias struct {
	Name    AliasName
	Version VersionNumber
	// Other is the second version of a pair, 0 if there is none.
	Other VersionNumber
	// OtherWeight is the fraction of invocations that go to Other, from 0 to 1.
	OtherWeight float64
	// Revision is incremented on every change to this alias.
	Revision    uint64
	Description string
	Updated     time.Time
	// History lists the versions that had all of its traffic before, oldest first.
	History []uint64
}

// Key returns the function's key.
func (f *Function) Key() FunctionKey { return FunctionKey{App: f.App, Name: f.Name} }

// Dormant reports whether a release has removed the function, or has yet to add it. Its versions
// are stored and can run, but no name resolves to them.
func (f *Function) Dormant() bool { return len(f.Aliases) == 0 }

// Version returns the version with that number, or nil.
func (f *Function) Version(n VersionNumber) *Version {
	i, ok := slices.BinarySearchFunc(f.Versions, n, func(v *Version, n VersionNumber) int {
		return cmp.Compare(v.Key.Number, n)
	})
	if !ok {
		return nil
	}
	return f.Versions[i]
}

// Newest returns the highest-numbered version.
func (f *Function) Newest() *Version { return f.Versions[len(f.Versions)-1] }

// Alias returns the alias of that name, or nil.
func (f *Function) Alias(name AliasName) *Alias {
	i, ok := f.aliasAt(name)
	if !ok {
		return nil
	}
	return f.Aliases[i]
}

// Aliased reports whether an alias points to version n.
func (f *Function) Aliased(n VersionNumber) bool {
	return slices.ContainsFunc(f.Aliases, func(a *Alias) bool { return a.Version == n || a.Other == n })
}

// aliasAt returns where an alias is, or where it would be inserted.
func (f *Function) aliasAt(name AliasName) (int, bool) {
	return slices.BinarySearchFunc(f.Aliases, name, func(a *Alias, name AliasName) int {
		return cmp.Compare(a.Name, name)
	})
}

// clone returns a shallow copy whose slices may be modified.
func (f *Function) clone() *Function {
	c := *f
	c.Versions = slices.Clone(f.Versions)
	c.Aliases = slices.Clone(f.Aliases)
	return &c
}

// setAlias inserts or replaces an alias, keeping the slice sorted. Call it only on a
// clone.
func (f *Function) setAlias(a *Alias) {
	i, ok := f.aliasAt(a.Name)
	if ok {
		f.Aliases[i] = a
		return
	}
	f.Aliases = slices.Insert(f.Aliases, i, a)
}

// functionFromPB converts p. It assumes that versions and aliases are sorted, which
// loadFunction verifies.
func functionFromPB(p *clusterpb.Function) *Function {
	f := &Function{
		App: AppName(p.GetApp()), Name: FunctionName(p.GetName()),
		Created: fromMillis(p.GetCreatedUnixMs()), Updated: fromMillis(p.GetUpdatedUnixMs()),
		LastVersion: VersionNumber(p.GetLastVersion()),
	}
	for _, v := range p.GetVersions() {
		f.Versions = append(f.Versions, newVersion(f.Key(), v))
	}
	for _, a := range p.GetAliases() {
		f.Aliases = append(f.Aliases, aliasFromPB(a))
	}
	return f
}

// newVersion converts p, sharing its configuration.
func newVersion(fn FunctionKey, p *clusterpb.Version) *Version {
	key := VersionKey{App: fn.App, Function: fn.Name, Number: VersionNumber(p.GetNumber())}
	v := &Version{Key: key, Hash: key.Hash(), Config: p.GetConfig(), Created: fromMillis(p.GetCreatedUnixMs()), Nonce: p.GetNonce()}
	v.addTasks()
	return v
}

func (f *Function) toPB() *clusterpb.Function {
	p := &clusterpb.Function{
		App: string(f.App), Name: string(f.Name), LastVersion: uint64(f.LastVersion),
		CreatedUnixMs: millis(f.Created), UpdatedUnixMs: millis(f.Updated),
	}
	for _, v := range f.Versions {
		p.Versions = append(p.Versions, &clusterpb.Version{
			Number: uint64(v.Key.Number), Config: v.Config, CreatedUnixMs: millis(v.Created), Nonce: v.Nonce,
		})
	}
	for _, a := range f.Aliases {
		p.Aliases = append(p.Aliases, a.toPB())
	}
	return p
}

func aliasFromPB(p *clusterpb.Alias) *Alias {
	return &Alias{
		Name: AliasName(p.GetName()), Version: VersionNumber(p.GetVersion()),
		Other: VersionNumber(p.GetOther()), OtherWeight: p.GetOtherWeight(), History: p.GetHistory(),
		Revision: p.GetRevision(), Description: p.GetDescription(), Updated: fromMillis(p.GetUpdatedUnixMs()),
	}
}

func (a *Alias) toPB() *clusterpb.Alias {
	return &clusterpb.Alias{
		Name: string(a.Name), Version: uint64(a.Version), Other: uint64(a.Other), OtherWeight: a.OtherWeight,
		History: a.History, Revision: a.Revision, Description: a.Description, UpdatedUnixMs: millis(a.Updated),
	}
}

// fromMillis converts state time. It uses UTC so that the result does not depend on the
// environment.
func fromMillis(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

func millis(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixMilli()
}

// App is a namespace that exists while it has functions or limits. Under a pattern such as "pr-*",
// it holds the limits of the apps that match. It is shared and must not be modified.
type App struct {
	Name AppName
	// Own holds the limits that an admin has set under this name, and Limits adds those of the
	// patterns that match it. A zero field means no limit. Read-only.
	Own, Limits *clusterpb.Limits
	// BudgetStatus is nil until the app reaches a threshold of its current budget. Read-only.
	BudgetStatus *clusterpb.BudgetStatus
	// Functions is the number of functions in the app.
	Functions int
	Created   time.Time
}

// Revision identifies the app's limits by their content, since an app can be deleted and
// recreated implicitly. It is 1 without limits.
func (a *App) Revision() uint64 {
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(a.Own) // numbers always encode
	return uint64(crc32.ChecksumIEEE(encoded)) + 1
}

// CheckBody returns an error if a call's payload exceeds the app's limit. a may be nil.
func (a *App) CheckBody(size int) error {
	if a == nil || a.Limits.GetBodyBytes() == 0 || uint64(size) <= a.Limits.GetBodyBytes() {
		return nil
	}
	return fmt.Errorf("the body has %d bytes and app %s allows %d; raise it with `covey app limits %[2]s --max-payload SIZE`", size, a.Name, a.Limits.GetBodyBytes())
}

func appFromPB(p *clusterpb.App) *App {
	own := cmp.Or(p.GetLimits(), new(clusterpb.Limits))
	return &App{
		Name: AppName(p.GetName()), Own: own, Limits: own, Functions: int(p.GetFunctions()),
		Created: fromMillis(p.GetCreatedUnixMs()), BudgetStatus: p.GetBudgetStatus(),
	}
}

func (a *App) toPB() *clusterpb.App {
	return &clusterpb.App{
		Name: string(a.Name), Limits: a.Own, Functions: uint32(a.Functions), CreatedUnixMs: millis(a.Created),
		BudgetStatus: a.BudgetStatus,
	}
}

// Resolve returns the version to invoke for the name of a function or a task. The qualifier is Latest, a version number, an
// alias, or empty for Live. pick, in [0, 1), deterministically chooses within a
// weighted pair. Resolve does not allocate, even when it returns ErrNoFunction,
// ErrNoVersion, ErrNoAlias, ErrNoTask or ErrSidelined.
func (v *View) Resolve(app AppName, name FunctionName, qualifier string, pick float64) (*Version, error) {
	f := v.Owner(app, name)
	if f == nil {
		return nil, ErrNoFunction
	}
	ver, err := f.resolve(qualifier, pick)
	if err != nil {
		return nil, err
	} else if v.Sidelined(ver) {
		return nil, ErrSidelined
	} else if entry := ver.Entry(name); entry != nil {
		return entry, nil
	}
	for _, pick := range [...]float64{-1, 1} { // only one version of a pair may have the task
		other, _ := f.resolve(qualifier, pick)
		if entry := other.Entry(name); entry != nil {
			return entry, nil
		}
	}
	if name != f.Name {
		return nil, ErrNoTask
	}
	return ver, nil // see CheckCallable
}

func (f *Function) resolve(qualifier string, pick float64) (*Version, error) {
	if qualifier == Latest {
		return f.Newest(), nil
	}
	// This is unambiguous, because CheckAliasName rejects numeric aliases.
	if n, ok := parseNumber(qualifier); ok {
		if ver := f.Version(n); ver != nil {
			return ver, nil
		}
		return nil, ErrNoVersion
	}
	alias := AliasName(qualifier)
	if qualifier == "" {
		alias = Live
	}
	a := f.Alias(alias)
	if a == nil {
		return nil, ErrNoAlias
	}
	// Aliased versions are never deleted or pruned.
	return f.Version(a.pick(pick)), nil
}

// pick returns the version of the pair for a number in [0, 1).
func (a *Alias) pick(pick float64) VersionNumber {
	if a.Other != 0 && pick < a.OtherWeight {
		return a.Other
	}
	return a.Version
}

// parseNumber parses a string of digits as a version number. An out-of-range value
// yields a number that no version has.
func parseNumber(s string) (VersionNumber, bool) {
	if s == "" {
		return 0, false
	}
	var n uint64
	for i := range len(s) {
		d := s[i] - '0'
		if d > 9 {
			return 0, false
		}
		// Saturate instead of overflowing.
		if n < 1<<60 {
			n = n*10 + uint64(d)
		}
	}
	return VersionNumber(n), true
}
