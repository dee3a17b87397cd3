package state

import (
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/internal/feature"
)

// ownBounds holds this build's counts, quotas and retention periods. Any of them may change to another
// positive value: they reach Apply only in the commands that this build proposes as the leader.
var ownBounds = &clusterpb.Bounds{
	Apps:       maxApps,
	Functions:  maxFunctions,
	Members:    maxMembers,
	Tokens:     maxTokens,
	Triggers:   maxTriggers,
	Sources:    maxSources,
	Secrets:    maxSecrets,
	Grants:     maxGrants,
	Domains:    maxDomains,
	Runtimes:   maxRuntimes,
	Releases:   maxReleases,
	Engines:    maxEngines,
	Receivers:  maxReceivers,
	Ecosystems: maxEcosystems,

	AppEngines:     maxAppEngines,
	AppReceivers:   maxAppReceivers,
	EngineUsers:    maxEngineUsers,
	Versions:       maxVersions,
	Aliases:        maxAliases,
	NodeLabels:     MaxNodeLabels,
	ReleaseChanges: MaxChanges,
	ReleaseBytes:   maxReleaseBytes,

	AccountBytes: defaultStateBytes,
	ClusterBytes: minClusterBytes,

	KeepVersions:    KeepVersions,
	KeepReleases:    KeepReleases,
	KeepDeleted:     keepDeleted,
	KeepAllDeleted:  keepAllDeleted,
	KeepResults:     windowCount,
	KeepBoots:       keepBoots,
	KeepSpans:       maxSpans,
	KeepRetiredKeys: maxRetired,
	KeepCollections: keepCollections,

	AuditAdmin:        auditAdmin,
	AuditChanges:      auditChanges,
	AuditChangeShare:  auditChangeShare,
	AuditAttempts:     auditAttempts,
	AuditAttemptShare: auditAttemptShare,

	ResultMs:       windowTime.Milliseconds(),
	AuditMs:        auditAge.Milliseconds(),
	StagedMs:       stagedFor.Milliseconds(),
	ExpiredTokenMs: keepExpired.Milliseconds(),
	HourlyUsageMs:  keepHours.Milliseconds(),
	DailyUsageMs:   keepDays.Milliseconds(),
}

// absentBounds holds what an absent field of a command's bounds means. It is part of the log's
// format, and never changes.
var absentBounds = &clusterpb.Bounds{
	Apps:       10_000,
	Functions:  50_000,
	Members:    20_000,
	Tokens:     10_000,
	Triggers:   50_000,
	Sources:    50_000,
	Secrets:    20_000,
	Grants:     20_000,
	Domains:    5000,
	Runtimes:   100,
	Releases:   100_000,
	Engines:    1000,
	Receivers:  10_000,
	Ecosystems: 32,

	AppEngines:     20,
	AppReceivers:   200,
	EngineUsers:    50,
	Versions:       2000,
	Aliases:        64,
	NodeLabels:     32,
	ReleaseChanges: 200,
	ReleaseBytes:   2 << 20,

	AccountBytes: 32 << 20,
	ClusterBytes: 96 << 20,

	KeepVersions:    20,
	KeepReleases:    10,
	KeepDeleted:     2000,
	KeepAllDeleted:  20_000,
	KeepResults:     8192,
	KeepBoots:       8,
	KeepSpans:       50_000,
	KeepRetiredKeys: 256,
	KeepCollections: 256,

	AuditAdmin:        10_000,
	AuditChanges:      20_000,
	AuditChangeShare:  5000,
	AuditAttempts:     3000,
	AuditAttemptShare: 1000,

	ResultMs:       (10 * time.Minute).Milliseconds(),
	AuditMs:        (90 * day).Milliseconds(),
	StagedMs:       hour.Milliseconds(),
	ExpiredTokenMs: (7 * day).Milliseconds(),
	HourlyUsageMs:  (35 * day).Milliseconds(),
	DailyUsageMs:   (400 * day).Milliseconds(),
}

// Bounds returns the bounds that the leader puts in a command. They may be nil.
func (v *View) Bounds(cmd *clusterpb.Command) *clusterpb.Bounds { return v.boundsFor(cmd, ownBounds) }

// boundsFor leaves out the fields whose absence means the same, and those that a member could not read.
// A changed limit thus waits for such a member, instead of having every command refused.
func (v *View) boundsFor(cmd *clusterpb.Command, own *clusterpb.Bounds) *clusterpb.Bounds {
	// A first use takes a RequireFeatures command, which must not need another.
	mayBegin := v.members.Len() > 0 && cmd.GetRequireFeatures() == nil
	bounds := new(clusterpb.Bounds)
	for field, value := range own.ProtoReflect().Range {
		if value.Equal(absentBounds.ProtoReflect().Get(field)) {
			continue
		}
		unused := feature.Missing([]string{boundsFeature, string(field.FullName())}, v.features)
		if unused == nil || mayBegin && v.RefuseFeatures(unused) == nil {
			bounds.ProtoReflect().Set(field, value)
		}
	}
	if proto.Size(bounds) == 0 {
		return nil
	}
	return bounds
}

// boundsFeature names the field that carries the bounds.
const boundsFeature = "covey.cluster.v1.Command.bounds"

// completeBounds fills in the absent fields of a command's bounds.
func completeBounds(given *clusterpb.Bounds) *clusterpb.Bounds {
	if given == nil {
		return absentBounds
	}
	bounds := proto.CloneOf(absentBounds)
	proto.Merge(bounds, given)
	return bounds
}
