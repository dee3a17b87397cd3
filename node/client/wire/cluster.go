package wire

import (
	"strings"
	"time"
)

// NodeUpdate changes what only an admin may decide about a node. Omitted fields stay as they are.
type NodeUpdate struct {
	SetLabels    map[string]string `json:"set_labels,omitempty"`
	RemoveLabels []string          `json:"remove_labels,omitempty"`
	// NeverVote bars the node from voting, so that it does not get the cluster's keys.
	NeverVote *bool `json:"never_vote,omitempty"`
}

// RoleEphemeral is the role of a node that only computes, and whose absence is no fault.
const RoleEphemeral = "ephemeral"

// NodeStatus describes one node.
type NodeStatus struct {
	ID   string `json:"id"`
	Name string `json:"name"`
	// Role is "voter", "standby", "observer" or "ephemeral".
	Role   string `json:"role"`
	Leader bool   `json:"leader"`
	// NeverVote means that the node is barred from voting.
	NeverVote bool `json:"never_vote,omitempty"`
	// Alive comes from gossip and is only advisory.
	Alive    bool `json:"alive"`
	Draining bool `json:"draining"`
	// Leaving means that the node's deletion has begun.
	Leaving bool `json:"leaving,omitempty"`
	// API, Peer and Gossip are the advertised addresses.
	API    string `json:"api"`
	Peer   string `json:"peer"`
	Gossip string `json:"gossip"`

	OS       string   `json:"os"`
	Arch     string   `json:"arch"`
	CPUs     int      `json:"cpus"`
	Runtimes []string `json:"runtimes,omitempty"`
	// Labels are set by the operator and matched by node selectors.
	Labels map[string]string `json:"labels,omitempty"`
	// Network is "enforced", or "unrestricted" or "unavailable" if the node cannot enforce
	// network rules.
	Network string `json:"network,omitempty" enum:"enforced,unrestricted,unavailable"`
	// Sandbox is the node's sandbox level. Warnings lists missing capabilities.
	Sandbox  string   `json:"sandbox"`
	Warnings []string `json:"warnings,omitempty"`

	MemoryBytes      int64 `json:"memory_bytes"`
	MemoryLimitBytes int64 `json:"memory_limit_bytes"`
	MemoryUsedBytes  int64 `json:"memory_used_bytes"`
	// MemoryExpectedBytes is the sum of the estimates by which the node admitted its instances.
	MemoryExpectedBytes int64 `json:"memory_expected_bytes"`

	Instances int `json:"instances"`
	InFlight  int `json:"in_flight"`
	Queued    int `json:"queued"`

	// Index is the last control log index that the node has applied.
	Index uint64 `json:"index"`
	// Build is the version of its binary.
	Build  string    `json:"build"`
	Joined time.Time `json:"joined"`
	// Functions is the load by version. If the node did not respond, Error says why and
	// the fields that it reports itself are zero.
	Functions []Load `json:"functions,omitempty"`
	Error     string `json:"error,omitempty"`
}

// Status describes the cluster as seen by the responding node.
type Status struct {
	ClusterID string `json:"cluster_id"`
	// Node and Name identify the responding node.
	Node string `json:"node"`
	Name string `json:"name"`
	Role string `json:"role"`
	// Leader is the leader's ID, or empty if there is no leader.
	Leader     string `json:"leader,omitempty"`
	LeaderName string `json:"leader_name,omitempty"`
	// Quorum reports whether the control plane can accept writes.
	Quorum bool `json:"quorum"`
	// FaultTolerance is how many more nodes may fail, whichever they are, before one of
	// the Groups loses its quorum or a blob its last copy.
	FaultTolerance int           `json:"fault_tolerance"`
	Groups         []GroupStatus `json:"groups"`
	// Zones counts the values of the label "zone" among the voters. ZoneMayFail reports whether
	// the cluster would outlast the loss of any one zone.
	Zones       int  `json:"zones"`
	ZoneMayFail bool `json:"zone_may_fail"`
	// ChosenVoters is the number of voters that an operator chose, or 0.
	ChosenVoters int `json:"chosen_voters,omitempty"`
	// Voters, Standbys, Observers, Ephemeral and Alive count nodes.
	Voters    int `json:"voters"`
	Standbys  int `json:"standbys"`
	Observers int `json:"observers"`
	Ephemeral int `json:"ephemeral,omitempty"`
	Alive     int `json:"alive"`

	Index     uint64    `json:"index"`
	Apps      int       `json:"apps"`
	Functions int       `json:"functions"`
	Build     string    `json:"build"`
	Started   time.Time `json:"started"`
	// Builds has the names of the responding nodes, by their build. It has several keys during an upgrade.
	Builds map[string][]string `json:"builds,omitempty"`
	// Features lists the additions since version 0.1 that the cluster uses. No node can return to a
	// build that lacks one.
	Features []string `json:"features,omitempty"`
	// MayRestart reports whether any one node can restart now without an interruption. If not,
	// RestartBlocker says why.
	MayRestart     bool   `json:"may_restart"`
	RestartBlocker string `json:"restart_blocker,omitempty"`
	// Data is nil if the leader could not count the copies in time.
	Data *DataStatus `json:"data,omitempty"`
	// BlobStore is nil if blobs are on the nodes' disks.
	BlobStore *BlobStoreStatus `json:"blob_store,omitempty"`
	// LastBackup is the newest backup that skipped nothing, scheduled or not. It is nil if there is none.
	LastBackup *BackupFile `json:"last_backup,omitempty"`
	// Problems lists what is wrong, the most urgent first. Warnings has the same as lines of text.
	Problems []Alert  `json:"problems,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
	// Notes mention what is no problem of the cluster, such as a durable execution that has failed.
	Notes []string `json:"notes,omitempty"`
}

// BlobStoreStatus describes the cluster's S3 store. The figures are sums over the nodes.
type BlobStoreStatus struct {
	// URL is the prefix that belongs to the cluster.
	URL         string `json:"url"`
	CachedBytes int64  `json:"cached_bytes"`
	// Pending counts the replicas that await migration, and PendingBytes is their size.
	Pending      int64 `json:"pending"`
	PendingBytes int64 `json:"pending_bytes"`
	// Unreported counts the nodes that the figures omit. Migration is done when it and Pending are 0.
	Unreported int `json:"unreported"`
}

// The severities of an [Alert].
const (
	// Critical means that something is broken now.
	Critical = "critical"
	// Warning means that something works with a limitation, or may break soon.
	Warning = "warning"
)

// Alert is a problem of the cluster, and what to do about it. Commands are in backquotes.
type Alert struct {
	Severity string `json:"severity" enum:"critical,warning"`
	Text     string `json:"text"`
	Remedy   string `json:"remedy"`
	// Function is APP/NAME, if the alert is about a function.
	Function string `json:"function,omitempty"`
	// Version is the failing version, as APP/NAME:NUMBER, if the alert is about one.
	Version string `json:"version,omitempty"`
	// Rollback is the one that the remedy recommends, if any.
	Rollback Rollback `json:"rollback,omitzero"`
}

// Rollback takes the calls away from a failing version. It either moves an alias to a version, or returns the app to a release.
type Rollback struct {
	Alias   string `json:"alias,omitempty"`
	Version uint64 `json:"version,omitempty"`
	// Canary means that it only ends the split of the alias live.
	Canary  bool   `json:"canary,omitempty"`
	Release uint64 `json:"release,omitempty"`
	// Revision is the alias's present one, or else the app's present release.
	Revision uint64 `json:"revision"`
}

// String returns "TEXT; REMEDY".
func (a Alert) String() string { return a.Text + "; " + a.Remedy }

// GroupStatus describes a Raft group as its leader sees it. Without a leader, only Name
// and Behind are set.
type GroupStatus struct {
	// Name is "control" or "events".
	Name   string `json:"name" enum:"control,events"`
	Leader string `json:"leader,omitempty"`
	Voters int    `json:"voters"`
	// Healthy counts the voters that respond, apply new entries, and are not in NoRoom.
	Healthy int `json:"healthy"`
	// Behind lists the members that respond, but are far behind the leader.
	Behind []Lag `json:"behind,omitempty"`
	// NoRoom has the IDs of the voters that lack disk space while a majority has it.
	NoRoom []string `json:"no_room,omitempty"`
	// Store is set for the events group.
	Store *StoreStatus `json:"store,omitempty"`
}

// Lag describes a member of a Raft group that is catching up.
type Lag struct {
	// Node is its ID.
	Node string `json:"node"`
	// Entries counts the log entries that it lacks.
	Entries uint64 `json:"entries"`
	// CopyBytes is set while it gets a full copy, of which the leader has sent SentBytes.
	CopyBytes int64 `json:"copy_bytes,omitempty"`
	SentBytes int64 `json:"sent_bytes,omitempty"`
	// Error says why its last copy failed.
	Error string `json:"error,omitempty"`
	// Stalled means that it has not gained on the leader for 15 seconds.
	Stalled bool `json:"stalled,omitempty"`
}

// StoreStatus describes the size of the event store.
type StoreStatus struct {
	Bytes int64 `json:"bytes"`
	// LimitBytes is the size up to which a majority of the voters has room for a second copy.
	LimitBytes int64 `json:"limit_bytes"`
	// LimitedBy is the ID of the voter in that majority with the least room.
	LimitedBy string `json:"limited_by"`
	// AlmostFull is set from four fifths of the limit.
	AlmostFull bool `json:"almost_full,omitempty"`
	// MissingBytes is the disk space that this voter lacks. While it is set, the store refuses new data.
	MissingBytes int64 `json:"missing_bytes,omitempty"`
}

// Check is the result of one readiness check.
type Check struct {
	Name string `json:"name"`
	OK   bool   `json:"ok"`
	// Detail explains the result.
	Detail string `json:"detail,omitempty"`
}

// The results of a [Finding].
const (
	// ResultOK means that the check passed.
	ResultOK = "ok"
	// ResultWarning means that the node works, with a limitation.
	ResultWarning = "warning"
	// ResultFailed means that an operator must act.
	ResultFailed = "failed"
)

// Finding is the result of one of `covey doctor`'s checks.
type Finding struct {
	// Node is the name of the node that ran the check. It is empty for a check of the whole cluster.
	Node   string `json:"node"`
	Check  string `json:"check"`
	Result string `json:"result" enum:"ok,warning,failed"`
	Detail string `json:"detail"`
	// Fix says what to do. It is empty if the check passed.
	Fix string `json:"fix,omitempty"`
}

// VotersRequest chooses the number of voters.
type VotersRequest struct {
	// Voters is 3 or 5. With 0, the size of the cluster decides.
	Voters uint32 `json:"voters"`
}

// DrainRequest is the body of a drain.
type DrainRequest struct {
	On bool `json:"on"`
}

// Token scopes.
const (
	// ScopeRead allows viewing functions, logs and usage.
	ScopeRead = "read"
	// ScopeInvoke allows calling functions.
	ScopeInvoke = "invoke"
	// ScopeDeploy allows changing, viewing and calling functions.
	ScopeDeploy = "deploy"
	// ScopeAdmin allows everything.
	ScopeAdmin = "admin"
)

// The kinds of tokens.
const (
	// KindAPI grants access to the HTTP API.
	KindAPI = "api"
	// KindJoin lets a machine become a node.
	KindJoin = "join"
	// KindAWSKey is an access key: an ID and a secret for SigV4 signatures.
	KindAWSKey = "aws-key"
)

// TokenRequest asks for a new API token or access key.
type TokenRequest struct {
	// Kind is [KindAPI], which is the default, or [KindAWSKey] for AWS's clients.
	Kind string `json:"kind,omitempty" enum:"api,aws-key"`
	// Description is shown in token lists.
	Description string `json:"description,omitempty"`
	// Scopes is required for an API token. For an access key it defaults to
	// [ScopeInvoke].
	Scopes []string `json:"scopes,omitempty"`
	// App scopes the token to one app. Empty means all apps.
	App string `json:"app,omitempty"`
	// TTLMS is the token's lifetime. 0 means 90 days; a negative value means no
	// expiry.
	TTLMS int64 `json:"ttl_ms,omitempty"`
}

// Token is a token's metadata. It never includes the secret.
type Token struct {
	ID          string    `json:"id"`
	Kind        string    `json:"kind"`
	Description string    `json:"description,omitempty"`
	Scopes      []string  `json:"scopes,omitempty"`
	App         string    `json:"app,omitempty"`
	Created     time.Time `json:"created"`
	// Expires is zero if the token never expires.
	Expires time.Time `json:"expires,omitzero"`
	// LastUsed is accurate to five minutes, and zero if the token was never used.
	LastUsed time.Time `json:"last_used,omitzero"`
	// Uses is how many nodes may join with a join token, Used how many did.
	Uses int `json:"uses,omitempty"`
	Used int `json:"used,omitempty"`
	// Ephemeral marks a join token for ephemeral nodes.
	Ephemeral bool `json:"ephemeral,omitempty"`
}

// NewToken is the response to [TokenRequest], and the only place where Secret appears.
// For an access key, ID is the AWS access key ID.
type NewToken struct {
	Token
	Secret string `json:"secret"`
}

// CAHash returns the hex SHA-256 of the CA certificate that an API token names, or "".
func CAHash(token string) string {
	if parts := strings.Split(token, "_"); len(parts) == 3 {
		return parts[2]
	}
	return ""
}

// CARotationRequest asks for a step of the rotation of the cluster's CA.
type CARotationRequest struct {
	// Finish ends the trust in the old CA. Without it, a rotation begins unless one is unfinished.
	Finish bool `json:"finish,omitempty"`
}

// CARotation is the state of the last rotation.
type CARotation struct {
	// Hash is the SHA-256 of the new CA, in hex.
	Hash string `json:"hash"`
	// Finished is false while both CAs work.
	Finished bool `json:"finished"`
	// Changed is when the rotation began or was finished.
	Changed time.Time `json:"changed"`
	// Behind names the nodes that have not taken this step yet.
	Behind []string `json:"behind"`
	// Tokens lists the unexpired API and join tokens that name an earlier CA.
	Tokens []Token `json:"tokens"`
}

// JoinTokenRequest asks for a token that lets machines join the cluster.
type JoinTokenRequest struct {
	// TTLMS is its lifetime; default one hour, or a day if it is ephemeral.
	TTLMS int64 `json:"ttl_ms,omitempty"`
	// Uses is how many nodes may join with it; default one. For an ephemeral token, it is how many may
	// be members at a time; default any number.
	Uses int `json:"uses,omitempty"`
	// Ephemeral admits nodes that only compute. They hold no data, and leave the cluster when they stop.
	Ephemeral bool `json:"ephemeral,omitempty"`
}

// JoinToken is the response to [JoinTokenRequest].
type JoinToken struct {
	Token string `json:"token"`
}

// App is a namespace with its limits. A limit of 0 is unset.
type App struct {
	Name      string    `json:"name"`
	Functions int       `json:"functions"`
	Created   time.Time `json:"created"`
	Limits    Limits    `json:"limits"`
	// Revision identifies the limits, for If-Match.
	Revision uint64 `json:"revision"`
	// BudgetReached is 80 or 100 once the app has used that percentage of this month's budget.
	BudgetReached uint32 `json:"budget_reached,omitempty"`
	// Account is the pattern, such as "pr-*", whose quotas the app shares. Limits omits those that the
	// app inherits. A pattern is listed like an app, with the usage of all its apps.
	Account string `json:"account,omitempty"`
	// StateBytes is the estimated memory of the app's definitions, which StateQuotaBytes limits.
	StateBytes      uint64 `json:"state_bytes"`
	StateQuotaBytes uint64 `json:"state_quota_bytes"`
	// Storage is nil while the event system is unavailable.
	Storage *Storage `json:"storage,omitempty"`
}

// Storage is what an app stores, without replicas, and the quota that applies to it.
type Storage struct {
	QuotaBytes  uint64 `json:"quota_bytes"`
	UsedBytes   uint64 `json:"used_bytes"`
	CodeBytes   uint64 `json:"code_bytes"`
	ObjectBytes uint64 `json:"object_bytes"`
	QueueBytes  uint64 `json:"queue_bytes"`
	StreamBytes uint64 `json:"stream_bytes"`
	TableBytes  uint64 `json:"table_bytes"`
	// ResultBytes counts the results and the progress of asynchronous calls.
	ResultBytes uint64 `json:"result_bytes"`
}

// NetworkRules govern the network lists of an app's functions, or of all functions. An empty
// list is not set, and a list has at most 64 items.
type NetworkRules struct {
	// Default is the list of functions that have none. An app's overrides the cluster's.
	Default []string `json:"default,omitempty"`
	// Max is a ceiling: a destination must also be on this list.
	Max []string `json:"max,omitempty"`
	// Private lists the private destinations that are approved for functions and connections.
	Private []string `json:"private,omitempty"`
}

// List wraps every list response, so that fields can be added later.
type List[T any] struct {
	Items []T `json:"items"`
}

// Endpoint is the API of one node.
type Endpoint struct {
	// URL has the node's advertised address, which not every client may be able to reach.
	URL string `json:"url"`
}
