package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// Limits on the size of rows, which every node keeps in memory.
const (
	maxBackupsBytes    = 256 << 10
	maxConnectionBytes = 64 << 10
	maxDomainBytes     = 32 << 10
	maxRuntimeBytes    = 64 << 10
	maxSealedBytes     = 16 << 10
)

// Admit judges a command by this build's rules, and returns nil if it may enter the log. Otherwise
// it returns a refusal, or the result of an earlier attempt that another leader has admitted.
// checkRanges checks the settings of a new version, unless it is nil.
//
// Only the leader and previews call it. It does not judge again what v already holds.
func (v *View) Admit(cmd *clusterpb.Command, checkRanges func(*clusterpb.VersionConfig) error) *clusterpb.Result {
	refusal := v.judge(cmd, checkRanges)
	if refusal == nil {
		return nil
	}
	if earlier := v.duplicateResult(cmd.GetId()); earlier != nil {
		return earlier
	}
	return &clusterpb.Result{Refusal: refusal}
}

func (v *View) judge(cmd *clusterpb.Command, checkRanges func(*clusterpb.VersionConfig) error) *clusterpb.Refusal {
	p := new(problems)
	if cfg := cmd.GetDeploy().GetConfig(); cfg != nil && checkRanges != nil {
		p.add(checkRanges(cfg))
	}
	p.command(v, cmd)
	if err := p.err(); err != nil {
		return invalid("%v", err)
	}
	for _, cfg := range v.configsOf(cmd) {
		if refusal := v.checkNetwork(appOf(cmd), cfg); refusal != nil {
			return refusal
		}
	}
	return nil
}

// configsOf returns the configurations that a command deploys or releases.
func (v *View) configsOf(cmd *clusterpb.Command) (configs []*clusterpb.VersionConfig) {
	if op := cmd.GetDeploy(); op != nil {
		configs = append(configs, op.GetConfig())
	}
	for _, live := range cmd.GetCommitRelease().GetVersions() {
		for _, n := range []uint64{live.GetVersion(), live.GetOther()} {
			key := VersionKey{App: appOf(cmd), Function: FunctionName(live.GetFunction()), Number: VersionNumber(n)}
			if ver := v.Version(key); ver != nil {
				configs = append(configs, ver.Config)
			}
		}
	}
	return configs
}

// command has a case for each command that brings something new into the state.
func (p *problems) command(v *View, cmd *clusterpb.Command) {
	p.check(len(cmd.GetId()) <= maxID, "command id has %d bytes, at most %d are allowed", len(cmd.GetId()), maxID)
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_BootstrapCluster:
		p.add(checkID("cluster_id", op.BootstrapCluster.GetClusterId()))
	case *clusterpb.Command_PutMember:
		p.add(checkMember(op.PutMember.GetMember()))
	case *clusterpb.Command_UpdateMember:
		p.nodeLabels("labels", updatedLabels(nil, op.UpdateMember))
	case *clusterpb.Command_SetVoters:
		n := op.SetVoters.GetVoters()
		p.check(n == 0 || n == 3 || n == 5, "a cluster cannot have %d voters; choose 3 or 5", n)
	case *clusterpb.Command_Deploy:
		p.functionKey(v, op.Deploy.GetApp(), op.Deploy.GetName())
		p.add(validate(op.Deploy.GetConfig()))
		p.singleVersionDeploy(v, op.Deploy)
	case *clusterpb.Command_CommitRelease:
		p.release(v, op.CommitRelease)
	case *clusterpb.Command_PutAlias:
		p.alias(v, op.PutAlias)
	case *clusterpb.Command_Put:
		p.resource(v, op.Put.GetResource())
	case *clusterpb.Command_PutToken:
		p.add(checkToken(op.PutToken.GetToken()))
	case *clusterpb.Command_UseJoinToken:
		p.add(checkID("node", op.UseJoinToken.GetNode()))
	case *clusterpb.Command_PutLimits:
		// When the deletion of an app removes its limits, the app may be gone already.
		if name := op.PutLimits.GetApp(); op.PutLimits.GetLimits() != nil && v.App(AppName(name)) == nil {
			p.add(checkAppOrPattern(name))
		}
		p.networkRules(op.PutLimits.GetLimits().GetNetwork())
	case *clusterpb.Command_PutNetworkRules:
		p.networkRules(op.PutNetworkRules)
	case *clusterpb.Command_UseBlobStore:
		store := op.UseBlobStore
		p.check(store.GetUrl() != "" && store.GetMarker() != "", "a blob store needs a URL and a marker")
		p.size("blob store", store, maxEnvBytes)
	case *clusterpb.Command_RecordCollection:
		name := op.RecordCollection.GetName()
		p.check(name != "" && len(name) <= maxID, "a collection needs a name of at most %d bytes", maxID)
	case *clusterpb.Command_PutSharedLayer:
		p.check(op.PutSharedLayer.GetDigest() == "" || isDigest(op.PutSharedLayer.GetDigest()), "the shared layer needs a sha256 digest")
		p.size("list of packages", op.PutSharedLayer, maxEnvBytes)
	case *clusterpb.Command_PutAdvisories:
		for _, x := range slices.Concat(op.PutAdvisories.GetCurrent(), op.PutAdvisories.GetRescanned()) {
			p.check(isDigest(x.GetDigest()) && isName(x.GetEcosystem(), isWordByte), "advisories need a sha256 digest and a name for each ecosystem")
		}
	case *clusterpb.Command_PutAuthority:
		chain := op.PutAuthority.GetChain()
		p.check(len(chain) == 1 || len(chain) == 3, "a CA needs one or three certificates")
		for _, der := range chain {
			between(p, "the size of a certificate", uint64(len(der)), 1, maxCertificate)
		}
	case *clusterpb.Command_RecordAudit:
		n := len(op.RecordAudit.GetRecords())
		p.check(n <= MaxAuditBatch, "%d audit records, at most %d are allowed", n, MaxAuditBatch)
	case *clusterpb.Command_RecordUsage:
		for _, u := range op.RecordUsage.GetUsage() {
			if u.GetFunction() == OtherFunctions {
				p.add(v.CheckApp(AppName(u.GetApp())))
			} else {
				p.functionKey(v, u.GetApp(), u.GetFunction())
			}
		}
	}
}

// CheckApp is like CheckAppName, but also accepts an app that an earlier build has admitted.
func (v *View) CheckApp(app AppName) error {
	if _, isPattern := app.Prefix(); !isPattern && v.holding(app).bytes > 0 {
		return nil
	}
	return CheckAppName(app)
}

// functionKey validates the names of a function, unless the state knows them.
func (p *problems) functionKey(v *View, app, name string) {
	key := FunctionKey{App: AppName(app), Name: FunctionName(name)}
	p.add(v.CheckApp(key.App))
	_, deleted := v.deleted.Get(functionKey(key))
	if known := deleted || v.StoredFunction(key) != nil; !known || name == "" { // merged deletions have no name
		p.add(CheckFunctionName(key.Name))
	}
}

func (p *problems) release(v *View, op *clusterpb.CommitRelease) {
	p.add(v.CheckApp(AppName(op.GetRelease().GetApp())))
	if op.GetRelease().GetRestores() != 0 {
		return // a rollback brings back what was admitted before
	}
	for _, live := range op.GetVersions() {
		p.weight(live.GetOther(), live.GetOtherWeight())
		f := v.StoredFunction(FunctionKey{App: AppName(op.GetRelease().GetApp()), Name: FunctionName(live.GetFunction())})
		p.singleVersionSplit(f, VersionNumber(live.GetVersion()), VersionNumber(live.GetOther()))
	}
	for _, put := range op.GetPuts() {
		p.resource(v, put.GetResource())
	}
}

func (p *problems) alias(v *View, op *clusterpb.PutAlias) {
	a := op.GetAlias()
	var old *Alias
	if f := v.Function(AppName(op.GetApp()), FunctionName(op.GetFunction())); f != nil {
		old = f.Alias(AliasName(a.GetName()))
		p.singleVersionAlias(f, a)
	}
	if old == nil {
		p.add(CheckAliasName(AliasName(a.GetName())))
	}
	if old == nil || old.Description != a.GetDescription() {
		p.text("description", a.GetDescription())
	}
	p.weight(a.GetOther(), a.GetOtherWeight())
}

// weight validates the second version's share of the calls. It also rejects NaN.
func (p *problems) weight(other uint64, weight float64) {
	p.check(other != 0 || weight == 0, "other_weight needs a second version")
	p.check(weight >= 0 && weight <= 1, "other_weight is %v, must be between 0 and 1", weight)
}

// resource validates what is new about a row.
func (p *problems) resource(v *View, wrapped *clusterpb.Resource) {
	t, r := unwrap(wrapped)
	if t == nil {
		p.check(false, "the resource is missing")
		return
	}
	old := t.stored(v, r)
	if !t.isGlobal() {
		p.add(v.CheckApp(AppName(r.GetApp())))
		if !exists(old) || old.GetName() != r.GetName() {
			p.add(checkRowName(r))
		}
	}
	if onlyPauses(old, r) {
		return
	}
	p.row(r)
	if trigger, ok := r.(*clusterpb.Trigger); ok {
		p.singleVersionTrigger(v, trigger)
	}
}

// onlyPauses reports whether a row is the trigger old, paused or resumed.
func onlyPauses(old, r Resource) bool {
	t, ok := r.(*clusterpb.Trigger)
	if !ok || !exists(old) {
		return false
	}
	stored := old.(*clusterpb.Trigger)
	before, after := DefinitionOf(stored), DefinitionOf(t)
	after.Paused = before.GetPaused()
	return proto.Equal(before, after) && BacklogOf(stored) == BacklogOf(t)
}

func checkRowName(r Resource) error {
	switch r.(type) {
	case *clusterpb.Domain:
		return CheckDomainName(r.GetName())
	case *clusterpb.Grant:
		return checkApp(r.GetName())
	case *clusterpb.Secret:
		return CheckSecretName(r.GetName())
	}
	return CheckSourceName(r.GetName())
}

// row validates a row by itself.
func (p *problems) row(r Resource) {
	switch r := r.(type) {
	case *clusterpb.Backups:
		p.size("record of backups", r, maxBackupsBytes)
	case *clusterpb.Connection:
		p.size("connection", r, maxConnectionBytes)
	case *clusterpb.Domain:
		p.size("domain", r, maxDomainBytes)
	case *clusterpb.Grant:
		p.grant(r)
	case *clusterpb.Release:
		p.size("release", r, maxReleaseBytes)
	case *clusterpb.Runtime:
		p.size("runtime", r, maxRuntimeBytes)
		p.runtime(r)
	case *clusterpb.Sealed:
		p.size("sealed value", r, maxSealedBytes)
	case *clusterpb.Secret:
		p.check(len(r.GetSealed()) > 0 && len(r.GetSealed()) <= MaxSecretBytes+sealOverhead, "a secret must have 1 to %d bytes", MaxSecretBytes)
	case *clusterpb.Source:
		p.source(r)
	case *clusterpb.Trigger:
		p.size("trigger", r, maxTriggerBytes)
		p.trigger(r)
	default:
		p.check(false, "a %s has no rules; add them to problems.row", KindOf(r))
	}
}

func (p *problems) size(noun string, m proto.Message, limit int) {
	p.check(proto.Size(m) <= limit, "the %s is larger than %d bytes", noun, limit)
}
