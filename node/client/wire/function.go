package wire

import (
	"cmp"
	"slices"
	"time"
)

// Redacted replaces the values of environment variables, which the API never returns.
const Redacted = "(redacted)"

// Artifact is the code of a version for one operating system and architecture.
type Artifact struct {
	// OS and Arch are Go's names; empty means any.
	OS   string `json:"os,omitempty"`
	Arch string `json:"arch,omitempty"`
	// Interpreter limits the code to the nodes whose own interpreter has this version, such as python3.11.
	Interpreter string `json:"interpreter,omitempty"`
	// Digest is "sha256:" and the hexadecimal digest, as the upload returned it.
	Digest string `json:"digest"`
	Size   uint64 `json:"size"`
	// Image is set for a container image. Digest is then that of its OCI configuration.
	Image *Image `json:"image,omitempty"`
	// Parts are further zips, up to 127, which nodes unpack together with the code. Upload each with its digest.
	// No file may be in two of them.
	Parts []Blob `json:"parts,omitempty"`
}

// Image is a container image for one platform.
type Image struct {
	// Reference says where it came from, as NAME:TAG@DIGEST.
	Reference string `json:"reference"`
	// Layers has at most 127 layers, the lowest first. Each is a tar archive: plain, gzip or zstd.
	Layers []Blob `json:"layers"`
}

// Blob identifies an uploaded archive.
type Blob struct {
	Digest string `json:"digest"`
	Size   uint64 `json:"size"`
}

// Digests is a list of blobs.
type Digests struct {
	Digests []string `json:"digests"`
}

// CodeSizes describes code before its upload.
type CodeSizes struct {
	Archives []CodeSize `json:"archives"`
}

// CodeSize has the sizes of one archive, in bytes.
type CodeSize struct {
	Digest string `json:"digest"`
	Size   uint64 `json:"size"`
	// Unpacked includes 4 KiB for each file and directory.
	Unpacked uint64 `json:"unpacked"`
}

// CodeRoom says whether code fits. It counts only what the app does not have yet, in bytes.
type CodeRoom struct {
	QuotaNeeded uint64 `json:"quota_needed"`
	QuotaFree   uint64 `json:"quota_free"`
	// DiskNeeded is the spare disk space that a node needs to store and unpack the code.
	DiskNeeded uint64 `json:"disk_needed"`
	// DiskFree is the most that any node has. It is absent if a node did not answer, or if little is needed.
	DiskFree *uint64 `json:"disk_free,omitempty"`
}

// AWSSDK is the archive of AWS's SDKs that nodes provide to all functions.
type AWSSDK struct {
	// Digest identifies an uploaded zip with the directories python and nodejs/node_modules.
	// It is empty if there is none.
	Digest string `json:"digest,omitempty"`
	// Packages lists its top-level packages as "NAME VERSION".
	Packages []string `json:"packages,omitempty"`
}

// Platform is a kind of node that code is built for.
type Platform struct {
	OS   string `json:"os"`
	Arch string `json:"arch"`
	// Versions holds the interpreters' versions by runtime, such as "3.11" for "python" and
	// "20" for "nodejs". "python.release" has Python's whole version, such as "3.11.2".
	Versions map[string]string `json:"versions,omitempty"`
	// Managed is true if they can run managed runtimes.
	Managed bool `json:"managed,omitempty"`
	// Nodes is the number of such nodes.
	Nodes int `json:"nodes"`
}

// DeployRequest is the body of a PUT on a function.
type DeployRequest struct {
	FunctionSpec
	// KeepLive leaves the alias "live" where it is.
	KeepLive bool `json:"keep_live,omitempty"`
	// Staged is like KeepLive, but a new function does not appear until a release names the version.
	Staged bool `json:"staged,omitempty"`
	// NoCheck creates the version without starting an instance of it first.
	NoCheck bool `json:"no_check,omitempty"`
	// FailOn is a threshold as in [AdvisoryPolicy], which applies in addition to the app's.
	FailOn string `json:"fail_on,omitempty"`
	// Flags names the settings that came from flags, as a [Change] does. All others came from covey.yaml. If it is absent,
	// that is unknown. Send it only if [Plan.RecordsFlags] is set.
	Flags *[]string `json:"flags,omitempty"`
}

// TemporaryDatabase is the name of a [ProposedSetting] whose value is an entry for [FunctionSpec.TemporaryDatabases].
const TemporaryDatabase = "temporary_databases"

// UpdateRequest is the body of a PATCH on a function. See [DeployRequest] for its options.
type UpdateRequest struct {
	// Settings is a JSON merge patch (RFC 7396) of the live version's [FunctionSpec].
	Settings map[string]any `json:"settings"`
	KeepLive bool           `json:"keep_live,omitempty"`
	NoCheck  bool           `json:"no_check,omitempty"`
	// FailOn is a threshold as in [AdvisoryPolicy], which applies in addition to the app's.
	FailOn string `json:"fail_on,omitempty"`
}

// Change is a setting in which a new version differs from the one that was live.
type Change struct {
	// Setting is a flag's name, such as "memory", or an entry, such as "env.TOKEN".
	Setting string `json:"setting"`
	// From and To are for display. They are empty if not set, and [Redacted] for a variable.
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// String returns "SETTING FROM -> TO", without redacted values.
func (c Change) String() string {
	switch {
	case c.From == Redacted && c.To == Redacted:
		return c.Setting + " has a new value"
	case c.From == Redacted:
		return c.Setting + " is removed"
	case c.To == Redacted:
		return c.Setting + " is added"
	}
	return c.Setting + " " + cmp.Or(c.From, "unset") + " -> " + cmp.Or(c.To, "unset")
}

// Version is one immutable version of a function.
type Version struct {
	App      string       `json:"app"`
	Function string       `json:"function"`
	Number   uint64       `json:"version"`
	Created  time.Time    `json:"created"`
	Aliases  []string     `json:"aliases,omitempty"`
	Spec     FunctionSpec `json:"spec"`
	// Tasks has the version's tasks by name, each with the settings that its code and Spec give it.
	Tasks map[string]TaskSettings `json:"tasks,omitempty"`
}

// Deployed is the response to [DeployRequest].
type Deployed struct {
	Version
	// Warnings explains, for example, why some nodes cannot run the version.
	Warnings []string `json:"warnings,omitempty"`
	Changes  []Change `json:"changes,omitempty"`
	Scan     *Scan    `json:"scan,omitempty"`
	// Proposal holds settings that the start check recommends.
	Proposal []ProposedSetting `json:"proposal,omitempty"`
}

// Alias is a movable name for a version, or for a weighted pair.
type Alias struct {
	Name    string `json:"name"`
	Version uint64 `json:"version"`
	// Other is the second version of a pair, and OtherWeight its fraction of the calls,
	// from 0 to 1.
	Other       uint64  `json:"other,omitempty"`
	OtherWeight float64 `json:"other_weight,omitempty"`
	Description string  `json:"description,omitempty"`
	// Previous is the version to which a rollback returns, or 0 if there is none. Only a function's description has it.
	Previous uint64 `json:"previous,omitempty"`
	// Revision counts changes, and is the ETag of the alias.
	Revision uint64    `json:"revision"`
	Updated  time.Time `json:"updated"`
}

// AliasChange is the body of a PUT on an alias.
type AliasChange struct {
	// Version is the target; 0 means the newest.
	Version     uint64  `json:"version,omitempty"`
	Other       uint64  `json:"other,omitempty"`
	OtherWeight float64 `json:"other_weight,omitempty"`
	Description string  `json:"description,omitempty"`
}

// RollbackRequest moves an alias back.
type RollbackRequest struct {
	// Alias to move; default "live".
	Alias string `json:"alias,omitempty"`
	// Version is the target; 0 means the newest version before the alias's current one.
	Version uint64 `json:"version,omitempty"`
}

// Function describes a function and its aliases.
type Function struct {
	App  string `json:"app"`
	Name string `json:"name"`
	// Latest is the newest version's number, Versions how many there are.
	Latest   uint64    `json:"latest"`
	Live     uint64    `json:"live"`
	Versions int       `json:"versions"`
	Updated  time.Time `json:"updated"`
	Aliases  []Alias   `json:"aliases,omitempty"`
	// Runtime is that of the live version, or its managed runtime if it has one.
	Runtime string `json:"runtime,omitempty"`
	// Data is [FunctionSpec.Data] of the live version.
	Data []string `json:"data,omitempty"`
	// Tasks names the tasks of the live versions.
	Tasks []string `json:"tasks,omitempty"`
	// Current is the version that unqualified calls run. Lists omit it.
	Current *Version `json:"current,omitempty"`
	// WaitsFor is set while no node that the current version selects is up, as in "a node with pool=rented". Lists omit it.
	WaitsFor string `json:"waits_for,omitempty"`
	// Placements are the nodes that have instances. Lists omit them.
	Placements []Placement `json:"placements,omitempty"`
	// Shares divide the concurrency limit among nodes. Lists omit them.
	Shares []Share `json:"shares,omitempty"`
}

// Share is a node's part of a function's concurrency limit.
type Share struct {
	Node string `json:"node"`
	Name string `json:"name"`
	// Share is the node's limit on concurrent calls.
	Share int `json:"share"`
	// Releasing is former share that the node may still be using. It is reassigned once
	// the node confirms the release or its calls must have timed out.
	Releasing int `json:"releasing,omitempty"`
}

// Placement is a function's current load on one node.
type Placement struct {
	Node    string `json:"node"`
	Name    string `json:"name"`
	Sandbox string `json:"sandbox"`
	Load
}

// Load is how busy one version is on one node.
type Load struct {
	App       string `json:"app"`
	Function  string `json:"function"`
	Version   uint64 `json:"version"`
	Instances int    `json:"instances"`
	Starting  int    `json:"starting"`
	InFlight  int    `json:"in_flight"`
	Queued    int    `json:"queued"`
	// MemoryBytes is the sum of the most that each instance has used.
	MemoryBytes uint64 `json:"memory_bytes"`
	// CPU is how many CPUs the instances have used, and CPUWaiting how many of their threads have waited
	// for one. Both are averages over about five seconds.
	CPU        float64 `json:"cpu"`
	CPUWaiting float64 `json:"cpu_waiting"`
	// ScalingReason is why instances start, or what holds the next one back, such as no_cpu. Scaling says it in words.
	ScalingReason string `json:"scaling_reason,omitempty"`
	Scaling       string `json:"scaling,omitempty"`
	// Kept counts the idle instances that only spare later calls their start. They cost their app nothing, and
	// their memory is free for others. Warmth says why they exist.
	Kept   int    `json:"kept,omitempty"`
	Warmth string `json:"warmth,omitempty"`
	// Preparing is set while the node fetches, unpacks or compiles the code. It names the step and its progress.
	Preparing string `json:"preparing,omitempty"`
	// Problem says why instances do not start, such as a crash loop.
	Problem string `json:"problem,omitempty"`
}

// Preparation describes a node that has been fetching, unpacking or compiling a version's code for some seconds.
type Preparation struct {
	Node    string `json:"node"`
	Name    string `json:"name"`
	Version uint64 `json:"version"`
	// Progress names the step, with its files and bytes so far.
	Progress string `json:"progress"`
}

// Upload is the response to a code upload.
type Upload struct {
	Digest string `json:"digest"`
	Size   int64  `json:"size"`
}

// IsJob reports whether the version, or its task with that name, runs only as a job. v may be nil.
func (v *Version) IsJob(name string) bool {
	if v == nil {
		return false
	}
	job := v.Tasks[name].Job
	return v.Spec.Job || job != nil && *job
}

// Names returns the names that f's calls have: those of its tasks and its own. If asked is one of its tasks, it returns only that.
func (f *Function) Names(asked string) []string {
	if asked != f.Name && slices.Contains(f.Tasks, asked) {
		return []string{asked}
	}
	return append(slices.Clip(f.Tasks), f.Name)
}
