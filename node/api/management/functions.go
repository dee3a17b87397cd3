// Package management serves the endpoints that configure and inspect a cluster, with one
// type per subject. Reads use the local state; writes go through Raft.
package management

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events"
	"github.com/covey-dev/covey/events/trigger"
	"github.com/covey-dev/covey/internal/archive"
	"github.com/covey-dev/covey/internal/clock"
	"github.com/covey-dev/covey/internal/idleio"
	"github.com/covey-dev/covey/node/api/rest"
	"github.com/covey-dev/covey/node/auth"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/deploy"
	"github.com/covey-dev/covey/node/keys/secrets"
)

// orphansTimeout bounds the look at a deleted function's queue, because the deletion needs no event system.
const orphansTimeout = 5 * time.Second

// Code stores uploaded code.
type Code interface {
	// PutCode returns once the code is durably replicated. app, if set, pays for it. If want is set
	// and is not the content's digest, the error is blob.ErrMismatch.
	PutCode(ctx context.Context, app, want string, r io.Reader) (digest string, size int64, err error)
	// Owned returns the sizes of those digests that an app has uploaded or deployed.
	Owned(ctx context.Context, app string, digests []string) (map[string]uint64, error)
	// CodeRoom completes all fields but DiskFree.
	CodeRoom(ctx context.Context, app string, archives []wire.CodeSize) (wire.CodeRoom, error)
	// Missing returns those digests that no reachable node has.
	Missing(ctx context.Context, digests []string) []string
	// Open returns stored code, after verifying it.
	Open(ctx context.Context, digest string) (io.ReadSeekCloser, error)
}

// Instances prepares versions ahead of their calls. Package deploy implements and documents it.
type Instances interface {
	deploy.Starter
	deploy.Inspector
	RuntimeChecker
	PrepareSharedLayer(ctx context.Context, digest string) error
	Preparations(ctx context.Context, function state.FunctionKey) []wire.Preparation
	SpareDisk(ctx context.Context) *uint64
	Restart(ctx context.Context, function state.FunctionKey) []wire.NodeRestart
	RetireSecret(ctx context.Context, change deploy.SecretChange) (warnings []string, err error)
}

// Functions serves functions, versions, aliases and code uploads.
// It is safe for concurrent use. api.Config documents its fields.
type Functions struct {
	Control     rest.Control
	Code        Code
	Scanner     Scanner
	Secrets     *secrets.Store
	Deployer    *deploy.Deployer
	Instances   Instances
	Awaited     func(context.Context, *state.Version) string
	Health      Health
	Activity    Activity
	Events      Broker
	Executions  Executions
	BodyTimeout time.Duration
	Clock       clock.Clock
	Logger      zerolog.Logger
}

// Routes lists the endpoints that s serves.
func (s *Functions) Routes() []rest.Route {
	const function = "/v1/apps/{app}/functions/{name}"
	return slices.Concat(s.aliasRoutes(), s.advisoryRoutes(), []rest.Route{
		// AllFunctions lists the functions of all apps that the caller may see. With brief, they lack their aliases.
		{
			Method: "GET", Path: "/v1/functions", Action: auth.Read, On: rest.OnVisible, Handle: s.listFunctions,
			Out: wire.List[wire.Function]{}, Params: "consistent brief",
		},
		// Functions lists the functions of an app. With brief, they lack their aliases.
		{
			Method: "GET", Path: "/v1/apps/{app}/functions", Action: auth.Read, Handle: s.listFunctions,
			Out: wire.List[wire.Function]{}, Params: "consistent brief",
		},
		// Deploy creates a new version of a function. The cluster deduplicates deploys by request ID. With 422, nothing
		// has changed: the version failed to start (check_failed), has known vulnerabilities (vulnerable), or no node can
		// run it (no_node).
		{
			Method: "PUT", Path: function, Action: auth.Deploy, Handle: rest.WithBody(s.deploy),
			In: wire.DeployRequest{}, Out: wire.Deployed{}, Status: 201, Params: "X-Covey-Request-Id",
		},
		// InspectCode loads uploaded code in a sandbox, and returns its runtime's description of it. It creates no
		// version, and fails like a deploy. Only the runtime azure describes its code.
		{Method: "POST", Path: function + "/inspection", Action: auth.Deploy, Handle: rest.WithBody(s.inspect), In: wire.InspectRequest{}, Out: wire.Inspection{}},
		// Preparations lists the nodes that are fetching, unpacking or compiling the code of a function. That may
		// be for a deploy that has not finished, even the first.
		{Method: "GET", Path: function + "/preparations", Action: auth.Read, Handle: s.listPreparations, Out: wire.List[wire.Preparation]{}},
		// Restart replaces a function's instances without failing a call, and returns once the new ones are ready. A node
		// on which a new one fails to start keeps its old ones, and has an error in the list.
		{Method: "POST", Path: function + "/restart", Action: auth.Deploy, Handle: s.restart, Out: wire.List[wire.NodeRestart]{}},
		// Update creates a version with the live version's code and changed settings. It fails like a deploy. At worst, a
		// retry creates an identical version.
		{
			Method: "PATCH", Path: function, Action: auth.Deploy, Handle: rest.WithBody(s.update),
			In: wire.UpdateRequest{}, Out: wire.Deployed{}, Status: 201, Params: "X-Covey-Request-Id",
		},
		// Function describes a function.
		{Method: "GET", Path: function, Action: auth.Read, Handle: s.describe, Out: wire.Function{}, Params: "consistent"},
		// DeleteFunction deletes a function with its versions and aliases. It fails if a trigger or an open execution uses it.
		{Method: "DELETE", Path: function, Action: auth.Deploy, Handle: s.deleteFunction, Params: "triggers executions X-Covey-Confirm"},
		// Versions lists the versions of a function, oldest first.
		{Method: "GET", Path: function + "/versions", Action: auth.Read, Handle: s.listVersions, Out: wire.List[wire.Version]{}, Params: "consistent"},
		// Version describes a version.
		{Method: "GET", Path: function + "/versions/{version}", Action: auth.Read, Handle: s.getVersion, Out: wire.Version{}, Params: "consistent"},
		// Download returns a version's code: a zip or, for the runtime go, an executable.
		{
			Method: "GET", Path: function + "/versions/{version}/code", Action: auth.Deploy, Handle: s.downloadCode,
			Out: rest.Media("application/octet-stream"), Params: "arch",
		},
		// DeleteVersion deletes a version that no alias points to and no open execution runs on.
		{Method: "DELETE", Path: function + "/versions/{version}", Action: auth.Deploy, Handle: s.deleteVersion},
		// Suggest suggests a function's permissions and network list from what it has used.
		{Method: "GET", Path: function + "/permissions", Action: auth.Read, Handle: s.suggest, Out: wire.Suggestion{}, Params: "since"},
		// Grants lists the grants that an app has given or received.
		{Method: "GET", Path: "/v1/apps/{app}/grants", Action: auth.Read, Handle: s.listGrants, Out: wire.List[wire.Grant]{}},
		// PutGrant replaces what an app grants another. No permissions revoke the grant.
		{Method: "PUT", Path: "/v1/apps/{app}/grants/{to}", Action: auth.Deploy, Handle: rest.WithBody(s.putGrant), In: wire.Grant{}},
		// Platforms lists the platforms that code must be built for, the most common first.
		{
			Method: "GET", Path: "/v1/platforms", Action: auth.Read, On: rest.OnVisible, Handle: s.listPlatforms,
			Out: wire.List[wire.Platform]{}, Params: "label",
		},
		// Upload stores code durably. A token for a prefix of apps must name the app. Each blob of an image, or of
		// code with parts, needs app and digest, and then waits an hour for its deploy. A blob may have 4 GiB.
		{
			Method: "POST", Path: "/v1/code", Action: auth.Deploy, On: rest.OnVisible, Unaudited: true, Handle: s.uploadCode,
			In: rest.Media("*/*"), Out: wire.Upload{}, Status: 201, Params: "app digest",
		},
		// MissingCode finds the blobs that an app has neither uploaded nor deployed, even if another app has them.
		{
			Method: "POST", Path: "/v1/apps/{app}/missing-code", Action: auth.Deploy, Unaudited: true, Handle: s.missingCode,
			In: wire.Digests{}, Out: wire.Digests{},
		},
		// CodeRoom says whether up to 2,048 archives would fit the app's quota and a node's disk. It reserves nothing.
		{
			Method: "POST", Path: "/v1/apps/{app}/code-room", Action: auth.Deploy, Unaudited: true, Handle: s.codeRoom,
			In: wire.CodeSizes{}, Out: wire.CodeRoom{},
		},
		// AWSSDK describes the SDKs that nodes provide to functions. It is empty if there are none.
		{Method: "GET", Path: "/v1/aws-sdk", Action: auth.Read, On: rest.OnVisible, Handle: s.getAWSSDK, Out: wire.AWSSDK{}},
		// PutAWSSDK replaces the AWS SDKs for new instances. An empty object removes them.
		{Method: "PUT", Path: "/v1/aws-sdk", Action: auth.Admin, On: rest.OnCluster, Handle: rest.WithBody(s.putAWSSDK), In: wire.AWSSDK{}},
	})
}

// listFunctions serves GET /v1/functions and GET /v1/apps/{app}/functions.
func (s *Functions) listFunctions(c *rest.Request) error {
	q, describe := c.Query(), functionOf
	if q.Bool("brief") {
		describe = briefFunction
	}
	if q.Err != nil {
		return q.Err
	}
	all := c.View().Functions(state.AppName(c.R.PathValue("app")))
	out := wire.List[wire.Function]{Items: make([]wire.Function, 0, len(all))}
	for _, f := range all {
		if c.Caller.Sees(f.App) {
			out.Items = append(out.Items, describe(f))
		}
	}
	return c.Reply(http.StatusOK, out)
}

// findFunction returns the function in the request's path. For reading, the name of one of its tasks will do.
func findFunction(c *rest.Request) (*state.Function, error) {
	name := state.FunctionName(c.R.PathValue("name"))
	f := c.View().Owner(rest.AppOf(c.R), name)
	if f == nil {
		return nil, rest.NotFound("there is no function " + string(rest.AppOf(c.R)) + "/" + string(name))
	} else if f.Name != name && c.R.Method != http.MethodGet {
		return nil, rest.BadRequest(fmt.Sprintf("%s is a task, and its versions are those of function %s; name that", name, f.Name))
	}
	return f, nil
}

// listPreparations serves GET on a function's preparations.
func (s *Functions) listPreparations(c *rest.Request) error {
	key := state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(c.R.PathValue("name"))}
	return c.Reply(http.StatusOK, wire.List[wire.Preparation]{Items: s.Instances.Preparations(c.R.Context(), key)})
}

// describe serves GET on a function with its configuration and current instances.
func (s *Functions) describe(c *rest.Request) error {
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	out := functionOf(f)
	out.Shares = sharesOf(s.Control.View(), f)
	if live := f.Alias(state.Live); live != nil {
		if v := f.Version(live.Version); v != nil {
			current := versionOf(f, v)
			out.Current = &current
			out.WaitsFor = s.Awaited(c.R.Context(), v)
		}
	}
	for _, node := range s.Health.Nodes(c.R.Context()) {
		for _, load := range node.Functions {
			if load.App == out.App && load.Function == out.Name {
				out.Placements = append(out.Placements, wire.Placement{Node: node.ID, Name: node.Name, Sandbox: node.Sandbox, Load: load})
			}
		}
	}
	return c.Reply(http.StatusOK, out)
}

// deleteFunction serves DELETE on a function.
func (s *Functions) deleteFunction(c *rest.Request) error {
	key := state.FunctionKey{App: rest.AppOf(c.R), Name: state.FunctionName(c.R.PathValue("name"))}
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	} else if err := s.Executions.checkDeletion(c, view, string(key.Name)); err != nil {
		return err
	}
	_, err = c.Propose(&clusterpb.Command{Op: &clusterpb.Command_DeleteFunction{DeleteFunction: &clusterpb.DeleteFunction{
		App: string(rest.AppOf(c.R)), Name: c.R.PathValue("name"), WithTriggers: withTriggers(c),
	}}})
	if err != nil {
		return err
	}
	updateSubscriptions(c, s.Events, s.Logger, trigger.Follow(view, s.Control.View(), key.App))
	s.Executions.reconcile(c, view, string(key.Name))
	if warning := orphanedCalls(c.R.Context(), s.Events, key); warning != "" {
		c.W.Header().Add(wire.HeaderWarning, warning)
	}
	return c.NoContent()
}

// orphanedCalls returns a warning if a deleted function leaves asynchronous calls behind, or "". Its
// queue has no incarnation, so the next function of that name would get them.
func orphanedCalls(ctx context.Context, broker Broker, f state.FunctionKey) string {
	if broker == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, orphansTimeout)
	defer cancel()
	queue := events.Name(events.KindAsync, string(f.App), string(f.Name))
	const effect = "they become dead letters, unless a new function of this name runs them first; " +
		"to drop them, see `covey invocation list --async` and `covey invocation cancel`"
	found, err := broker.Inspect(ctx, queue)
	if err != nil {
		return fmt.Sprintf("function %s may leave asynchronous calls behind (%s); %s", f.Name, rest.FailureOf(err).Detail, effect)
	}
	for _, q := range found.GetQueues() {
		if n := q.GetReady() + q.GetDelayed() + q.GetLeased(); q.GetQueue() == queue && n > 0 {
			return fmt.Sprintf("function %s leaves asynchronous calls behind (%d); %s", f.Name, n, effect)
		}
	}
	return ""
}

// listVersions serves GET …/versions, oldest first.
func (s *Functions) listVersions(c *rest.Request) error {
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	out := wire.List[wire.Version]{Items: []wire.Version{}}
	for _, v := range f.Versions {
		out.Items = append(out.Items, versionOf(f, v))
	}
	return c.Reply(http.StatusOK, out)
}

// versionNumber reads the version in a path.
func versionNumber(c *rest.Request) (state.VersionNumber, error) {
	n, err := strconv.ParseUint(c.R.PathValue("version"), 10, 64)
	if err != nil || n == 0 {
		return 0, rest.BadRequest("the version must be a positive number")
	}
	return state.VersionNumber(n), nil
}

// findVersion returns the version in the request's path.
func findVersion(c *rest.Request) (*state.Function, *state.Version, error) {
	n, err := versionNumber(c)
	if err != nil {
		return nil, nil, err
	}
	f, err := findFunction(c)
	if err != nil {
		return nil, nil, err
	}
	if f.Version(n) == nil {
		return nil, nil, state.ErrNoVersion
	}
	return f, f.Version(n), nil
}

// restart serves POST …/restart.
func (s *Functions) restart(c *rest.Request) error {
	f, err := findFunction(c)
	if err != nil {
		return err
	}
	rest.SetReadDeadline(c.W, time.Time{})
	if err := s.Deployer.CheckRestart(c.R.Context(), f); err != nil {
		return err
	}
	return c.Reply(http.StatusOK, wire.List[wire.NodeRestart]{Items: s.Instances.Restart(c.R.Context(), f.Key())})
}

// getVersion serves GET …/versions/{version}.
func (s *Functions) getVersion(c *rest.Request) error {
	f, v, err := findVersion(c)
	if err != nil {
		return err
	}
	return c.Reply(http.StatusOK, versionOf(f, v))
}

// downloadCode serves GET …/versions/{version}/code.
func (s *Functions) downloadCode(c *rest.Request) error {
	_, v, err := findVersion(c)
	if err != nil {
		return err
	}
	artifact := v.Config.GetArtifacts()[0]
	if image := artifact.GetImage(); image != nil {
		return rest.BadRequest(fmt.Sprintf("%s is a container image, which cannot be downloaded; it came from %s", v.Key, image.GetReference()))
	}
	if arch := c.R.URL.Query().Get("arch"); arch != "" {
		artifact = state.SelectArtifact(v.Config, "linux", arch)
		if artifact == nil {
			return rest.NotFound(fmt.Sprintf("%s has no code for %.20q", v.Key, arch))
		}
	}
	rest.SetReadDeadline(c.W, time.Time{})
	code, err := s.Code.Open(c.R.Context(), artifact.GetDigest())
	if err != nil {
		return fmt.Errorf("open code: %w", err)
	}
	defer code.Close() // read-only
	c.W.Header().Set("Content-Type", "application/octet-stream")
	if len(state.Parts(artifact)) == 0 {
		c.W.Header().Set(wire.HeaderDigest, artifact.GetDigest())
		http.ServeContent(c.W, c.R, "", time.Time{}, code)
		return nil
	}
	parts := []io.ReadSeeker{code}
	for _, digest := range state.PartDigests(artifact) {
		part, err := s.Code.Open(c.R.Context(), digest)
		if err != nil {
			return fmt.Errorf("open a part of the code: %w", err)
		}
		defer part.Close() // read-only
		parts = append(parts, part)
	}
	sum := sha256.New()
	if err := archive.Join(sum, parts...); err != nil {
		return fmt.Errorf("join the parts of the code: %w", err)
	}
	c.W.Header().Set(wire.HeaderDigest, fmt.Sprintf("sha256:%x", sum.Sum(nil)))
	if archive.Join(c.W, parts...) != nil {
		panic(http.ErrAbortHandler) // the client must not take a part for the whole
	}
	return nil
}

// deleteVersion serves DELETE …/versions/{version}.
func (s *Functions) deleteVersion(c *rest.Request) error {
	n, err := versionNumber(c)
	if err != nil {
		return err
	}
	view, err := s.Control.Consistent(c.R.Context())
	if err != nil {
		return err
	}
	key := state.VersionKey{App: rest.AppOf(c.R), Function: state.FunctionName(c.R.PathValue("name")), Number: n}
	err = s.Executions.ifUnused(c, view, key, func() error {
		_, err := c.Propose(&clusterpb.Command{Op: &clusterpb.Command_DeleteVersion{DeleteVersion: &clusterpb.DeleteVersion{
			Version: &clusterpb.VersionRef{App: string(key.App), Function: string(key.Function), Version: uint64(n)},
		}}})
		return err
	})
	if err != nil {
		return err
	}
	return c.NoContent()
}

// uploadCode serves POST /v1/code. It stores the body as a blob and responds once that
// is durable.
func (s *Functions) uploadCode(c *rest.Request) error {
	query := c.R.URL.Query()
	const limit = state.MaxBlobBytes
	app := c.Caller.AppOr(query.Get("app")) // this app pays for the upload, and no other app can deploy it
	want := query.Get("digest")
	limitedToken := c.Caller.App != ""
	namesOtherApp := query.Get("app") != "" && query.Get("app") != app
	switch err := state.CheckAppName(state.AppName(app)); {
	case !limitedToken && want == "":
		app = "" // the deploy charges it, so an operator can deploy while the event system is unavailable
	case limitedToken && (err != nil || namesOtherApp):
		return fmt.Errorf("%w: it is limited to the apps %s, so name one of them with ?app=", auth.ErrDenied, c.Caller.App)
	case err != nil:
		return rest.BadRequest(err.Error())
	case want != "":
		if _, err := blob.ParseDigest(want); err != nil {
			return rest.BadRequest(err.Error())
		}
	}
	if c.R.ContentLength > limit {
		return &http.MaxBytesError{Limit: limit}
	}
	if c.R.ContentLength == 0 {
		return rest.BadRequest("the body is empty")
	}
	body := idleio.NewReader(c.W, http.MaxBytesReader(c.W, c.R.Body, limit), s.BodyTimeout)
	digest, size, err := s.Code.PutCode(c.R.Context(), app, want, body)
	switch {
	case body.Err() != nil: // report the failed upload rather than the store error that it caused
		if _, ok := errors.AsType[*http.MaxBytesError](body.Err()); ok {
			return body.Err()
		}
		return rest.BodyError(body.Err())
	case errors.Is(err, blob.ErrMismatch) && !errors.Is(err, blob.ErrNotDurable):
		return rest.BadRequest(err.Error())
	case err != nil:
		return fmt.Errorf("store code: %w", err)
	}
	return c.Reply(http.StatusCreated, wire.Upload{Digest: digest, Size: size})
}

// missingCode serves POST …/missing-code.
func (s *Functions) missingCode(c *rest.Request) error {
	var in wire.Digests
	if err := c.Decode(&in); err != nil {
		return err
	}
	owned, err := s.Code.Owned(c.R.Context(), string(rest.AppOf(c.R)), in.Digests)
	if err != nil {
		return err
	}
	for _, digest := range s.Code.Missing(c.R.Context(), slices.Collect(maps.Keys(owned))) {
		delete(owned, digest) // uploading it again restores it
	}
	missing := []string{}
	for _, digest := range in.Digests {
		if _, ok := owned[digest]; !ok {
			missing = append(missing, digest)
		}
	}
	return c.Reply(http.StatusOK, wire.Digests{Digests: missing})
}

// codeRoom serves POST …/code-room.
func (s *Functions) codeRoom(c *rest.Request) error {
	var in wire.CodeSizes
	if err := c.Decode(&in); err != nil {
		return err
	}
	room, err := s.Code.CodeRoom(c.R.Context(), string(rest.AppOf(c.R)), in.Archives)
	if err != nil {
		return err
	}
	// Every node takes small code, even on a low disk, so an edit need not wait for their answers.
	const smallCode = 16 << 20
	if room.DiskNeeded > smallCode {
		room.DiskFree = s.Instances.SpareDisk(c.R.Context())
	}
	return c.Reply(http.StatusOK, room)
}

// listPlatforms serves GET /v1/platforms.
func (s *Functions) listPlatforms(c *rest.Request) error {
	all := []wire.Platform{}
	labels := c.R.URL.Query()["label"]
	for _, m := range s.Control.View().Members() {
		if slices.ContainsFunc(labels, func(label string) bool {
			name, want, _ := strings.Cut(label, "=")
			value, ok := m.Labels[name]
			return !ok || value != want
		}) {
			continue
		}
		i := slices.IndexFunc(all, func(p wire.Platform) bool {
			return p.OS == m.OS && p.Arch == m.Arch && maps.Equal(p.Versions, m.Versions)
		})
		if i < 0 {
			i = len(all)
			all = append(all, wire.Platform{OS: m.OS, Arch: m.Arch, Versions: m.Versions})
		}
		all[i].Nodes++
		all[i].Managed = all[i].Managed || slices.Contains(m.Runtimes, state.ManagedRuntime)
	}
	slices.SortStableFunc(all, func(a, b wire.Platform) int { return b.Nodes - a.Nodes })
	return c.Reply(http.StatusOK, wire.List[wire.Platform]{Items: all})
}
