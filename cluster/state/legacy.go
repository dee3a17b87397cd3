package state

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/netpolicy"
	"github.com/covey-dev/covey/internal/permission"
)

// A legacy build is one from before View.Admit. Its leader logged invalid commands, and each replica
// refused them. This file repeats those refusals while such a build is a member, and so also when
// its log is replayed. Other clusters never get past hasLegacyMember.
//
// The numbers here are history, not limits: never change them. The file omits deploys, releases and
// runtimes, which those builds previewed, and fields that no user could set. It can be deleted once
// data from before version 0.1 need not open.

func (v *View) hasLegacyMember() bool {
	for m := range all(v.members, "") {
		if _, knows := slices.BinarySearch(m.Features, boundsFeature); !knows {
			return true
		}
	}
	return false
}

func legacyRefusal() *clusterpb.Refusal {
	return invalid("a node with an older build would refuse this change; finish the upgrade first")
}

func (v *View) legacyRefusesID(id string) bool { return len(id) > 64 && v.hasLegacyMember() }

func (v *View) legacyCheckNetwork(app AppName, cfg *clusterpb.VersionConfig) *clusterpb.Refusal {
	if !v.hasLegacyMember() {
		return nil
	}
	return v.checkNetwork(app, cfg)
}

// legacyAccepts is false for a command that a legacy build refused as invalid. If it found another
// fault first, the result is true, and the command's handler refuses it with the same code.
func (tx txn) legacyAccepts(cmd *clusterpb.Command) bool {
	switch op := cmd.GetOp().(type) {
	case *clusterpb.Command_PutMember:
		return legacyMember(op.PutMember.GetMember())
	case *clusterpb.Command_UpdateMember:
		return tx.Member(NodeID(op.UpdateMember.GetId())) == nil || legacyLabels(updatedLabels(nil, op.UpdateMember))
	case *clusterpb.Command_SetVoters:
		return slices.Contains([]uint32{0, 3, 5}, op.SetVoters.GetVoters())
	case *clusterpb.Command_PutAlias:
		return tx.legacyAlias(op.PutAlias)
	case *clusterpb.Command_Put:
		_, r := unwrap(op.Put.GetResource())
		return r == nil || legacyRow(r)
	case *clusterpb.Command_PutToken:
		return legacyToken(op.PutToken.GetToken())
	case *clusterpb.Command_PutLimits:
		return tx.legacyLimits(op.PutLimits)
	case *clusterpb.Command_PutNetworkRules:
		return legacyNetwork(op.PutNetworkRules)
	case *clusterpb.Command_PutAwsSdk:
		digest := op.PutAwsSdk.GetDigest()
		return digest == "" || legacyDigest(digest) && proto.Size(op.PutAwsSdk) <= 32<<10
	case *clusterpb.Command_PutAdvisories:
		return every(slices.Concat(op.PutAdvisories.GetCurrent(), op.PutAdvisories.GetRescanned()), func(x *clusterpb.AdvisoryIndex) bool {
			return legacyDigest(x.GetDigest()) && legacyFunction(x.GetEcosystem())
		})
	case *clusterpb.Command_RecordUsage:
		return tx.Member(NodeID(op.RecordUsage.GetNode())) == nil || every(op.RecordUsage.GetUsage(), func(u *clusterpb.Usage) bool {
			return legacyApp(u.GetApp()) && (u.GetFunction() == OtherFunctions || legacyFunction(u.GetFunction()))
		})
	}
	return true
}

var (
	legacyApp      = matcher(`[a-z\d]([a-z\d-]{0,61}[a-z\d])?`)
	legacyPattern  = matcher(`[a-z\d][a-z\d-]{0,61}\*`)
	legacyFunction = matcher(`[[:alnum:]]([\w-]{0,61}[[:alnum:]])?`)
	legacyName     = matcher(`[[:alnum:]]([\w.-]{0,61}[[:alnum:]])?`)
	legacyWord     = matcher(`[\w-]{1,128}`)
	legacyLabel    = matcher(`[\w./-]{0,63}`)
	legacySecret   = matcher(`\w[\w./+@-]{0,254}`)
	legacyDigest   = matcher(`(sha256:)?[a-f\d]{64}`)
	legacyKind     = matcher(`queue|topic|bus|stream|bucket|table|postgres`)
)

// matcher compiles its expression at the first use, because every sandbox starts this binary.
func matcher(expr string) func(string) bool {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile("^(" + expr + ")$") })
	return func(s string) bool { return compiled().MatchString(s) }
}

func allOf(conditions ...bool) bool { return !slices.Contains(conditions, false) }

func every[T any](list []T, ok func(T) bool) bool {
	return !slices.ContainsFunc(list, func(x T) bool { return !ok(x) })
}

func legacyMember(m *clusterpb.Member) bool {
	shown := append([]string{m.GetName(), m.GetApiAddress(), m.GetPeerAddress(), m.GetGossipAddress(), m.GetOs(), m.GetArch()}, m.GetAddresses()...)
	return allOf(
		len(m.GetName()) <= 253,
		every(shown, func(s string) bool { return len(s) <= 300 && every([]rune(s), strconv.IsPrint) }),
		legacyLabels(m.GetLabels()),
		legacyLabels(m.GetVersions()),
	)
}

func legacyLabels(labels map[string]string) bool {
	for name, value := range labels {
		if name == "" || !legacyLabel(name) || !legacyLabel(value) {
			return false
		}
	}
	return len(labels) <= 32
}

func (tx txn) legacyAlias(op *clusterpb.PutAlias) bool {
	f := tx.Function(AppName(op.GetApp()), FunctionName(op.GetFunction()))
	if f == nil {
		return true
	}
	a := aliasFromPB(op.GetAlias())
	if op.GetRollback() && a.Version == 0 && f.Previous(f.Alias(a.Name)) == 0 {
		return true
	}
	if _, isNumber := parseNumber(string(a.Name)); isNumber || !legacyWord(string(a.Name)) {
		return false
	}
	if !every([]VersionNumber{a.Version, a.Other}, func(n VersionNumber) bool { return n == 0 || f.Version(n) != nil }) {
		return true
	}
	return allOf(a.Other != 0 || a.OtherWeight == 0, a.OtherWeight >= 0, a.OtherWeight <= 1, len(a.Description) <= 1024)
}

func (tx txn) legacyLimits(op *clusterpb.PutLimits) bool {
	if !legacyApp(op.GetApp()) && !legacyPattern(op.GetApp()) {
		return false
	}
	name := AppName(op.GetApp())
	full := tx.App(name) == nil && tx.apps.Len() >= 10_000
	stale := op.GetExpectedRevision() != 0 && op.GetExpectedRevision() != tx.appToChange(name).Revision()
	return full || stale || legacyNetwork(op.GetLimits().GetNetwork())
}

func legacyNetwork(rules *clusterpb.NetworkRules) bool {
	return every([][]string{rules.GetDefault(), rules.GetCeiling(), rules.GetPrivate()}, func(list []string) bool {
		return allOf(
			len(list) <= 64,
			len(list) == 1 || !slices.Contains(list, netpolicy.None),
			every(list, func(entry string) bool { return netpolicy.CheckEntry(entry) == nil }),
		)
	})
}

func legacyToken(t *clusterpb.Token) bool {
	if len(t.GetDescription()) > 1024 || t.GetExpiresUnixMs() < 0 {
		return false
	}
	scopes := t.GetScopes()
	if t.GetKind() == clusterpb.TokenKind_TOKEN_KIND_JOIN {
		return len(scopes) == 0 && t.GetApp() == "" && t.GetUses() <= 20_000
	}
	forPattern := t.GetKind() == clusterpb.TokenKind_TOKEN_KIND_API && legacyPattern(t.GetApp())
	return allOf(
		t.GetApp() == "" || legacyApp(t.GetApp()) || forPattern,
		len(scopes) >= 1 && len(scopes) <= 8,
		!slices.Contains(scopes, clusterpb.Scope_SCOPE_UNSPECIFIED),
		t.GetUses() == 0,
	)
}

func legacyRow(r Resource) bool {
	inApp := legacyApp(r.GetApp())
	name := r.GetName()
	size := proto.Size(r)
	switch r := r.(type) {
	case *clusterpb.Backups:
		return size <= 256<<10
	case *clusterpb.Sealed:
		return size <= 16<<10
	case *clusterpb.Connection:
		return allOf(inApp, legacyName(name), size <= 64<<10)
	case *clusterpb.Domain:
		labels := strings.Split(name, ".")
		return allOf(inApp, len(name) <= 253, len(labels) > 1, labels[len(labels)-1] >= "a", every(labels, legacyApp), size <= 32<<10)
	case *clusterpb.Grant:
		return allOf(inApp, legacyApp(name), name != r.GetApp(), len(r.GetRules()) <= 100, every(r.GetRules(), legacyGrantRule))
	case *clusterpb.Secret:
		clean := !strings.Contains(name+"/", "//") && !strings.Contains(name+"/", "./")
		return allOf(inApp, legacySecret(name), clean, len(r.GetSealed()) > 0, len(r.GetSealed()) <= 32<<10+128)
	case *clusterpb.Source:
		delaysRemotely := r.GetConnection() != "" && r.GetDelayMs() != 0
		return allOf(inApp, legacyName(name), legacyKind(r.GetKind()), !delaysRemotely, len(r.GetDescription()) <= 1024)
	case *clusterpb.Trigger:
		return allOf(inApp, legacyName(name), size <= 512<<10, legacyTrigger(r))
	}
	return true
}

func legacyGrantRule(text string) bool {
	rule, err := permission.Parse(text)
	return err == nil && rule.App == "" && len(text) <= 512
}

func legacyTrigger(t *clusterpb.Trigger) bool {
	static := t.GetRoute().GetResponse() != nil
	hasOutput := legacyFunction(t.GetFunction()) && !static
	if t.GetFunction() == "" {
		hasOutput = static || t.GetRoute().GetFiles().GetBucket() != "" || OutputOf(t) != ""
	}
	return allOf(
		hasOutput,
		t.GetFrom() != nil,
		len(t.GetDescription()) <= 1024,
		t.GetBacklog() == "" || legacyName(t.GetBacklog()),
		t.GetQualifier() == "" || t.GetQualifier() == Latest || legacyWord(t.GetQualifier()),
		every([]*clusterpb.SourceRef{t.GetSource(), t.GetTarget()}, func(s *clusterpb.SourceRef) bool {
			return s == nil || legacyKind(s.GetKind()) && legacyName(s.GetName())
		}),
	)
}
