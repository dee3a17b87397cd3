// Code generated from the routes below node/api by make generate. DO NOT EDIT.

package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/covey-dev/covey/node/client/wire"
)

// ConsoleLink creates a link that signs one browser in to this node's console, with the caller's token.
func (c *Client) ConsoleLink(ctx context.Context) (*wire.ConsoleLink, error) {
	var out wire.ConsoleLink
	return &out, c.fetch(ctx, "POST", "/v1/console/links", nil, &out, true)
}

// TableStatus returns the size of a typed table, and the state of its indexes.
func (c *Client) TableStatus(ctx context.Context, app, table string) (*wire.TableStatus, error) {
	var out wire.TableStatus
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/tables/"+url.PathEscape(table)+"/status", nil, &out, true)
}

// BodyLimit returns the size of the largest event or synchronous call that this node accepts.
func (c *Client) BodyLimit(ctx context.Context, app string) (*wire.BodyLimit, error) {
	var out wire.BodyLimit
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/body-limit", nil, &out, true)
}

// Backlog returns the sizes of an app's queues and streams.
func (c *Client) Backlog(ctx context.Context, app string) (*wire.Backlog, error) {
	var out wire.Backlog
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/backlog", nil, &out, true)
}

// Retry makes the messages due that wait for a retry.
func (c *Client) Retry(ctx context.Context, app, waiting, queue string) (*wire.Moved, error) {
	var out wire.Moved
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/backlog/"+url.PathEscape(waiting)+"/"+url.PathEscape(queue)+"/retry", nil, &out, true)
}

// Survey counts an app's asynchronous calls, or the messages of one queue, by status and by cause. It also lists a page of
// those with one status. It changes nothing, and its time does not grow with the backlog.
func (c *Client) Survey(ctx context.Context, app string, in wire.SurveyQuery) (*wire.Survey, error) {
	var out wire.Survey
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/survey", in, &out, true)
}

// SurveyGroups lists an app's groups with their counts. It changes nothing.
func (c *Client) SurveyGroups(ctx context.Context, app string, in wire.GroupQuery) (*wire.Groups, error) {
	var out wire.Groups
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/survey/groups", in, &out, true)
}

// FailedAttempts lists those of an asynchronous call or an event, as far as the nodes remember them, oldest first.
func (c *Client) FailedAttempts(ctx context.Context, app, id string) ([]wire.FailedAttempt, error) {
	var out wire.List[wire.FailedAttempt]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/invocations/"+url.PathEscape(id)+"/attempts", nil, &out, true)
	return out.Items, err
}

// Depths returns a queue's length in each minute of the last day in which it had messages.
func (c *Client) Depths(ctx context.Context, app, waiting, queue string) ([]wire.Depth, error) {
	var out wire.List[wire.Depth]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/backlog/"+url.PathEscape(waiting)+"/"+url.PathEscape(queue)+"/depths", nil, &out, true)
	return out.Items, err
}

// LookUpInvocations returns the status of several asynchronous calls, with their responses if those are small.
func (c *Client) LookUpInvocations(ctx context.Context, app string, in wire.InvocationLookup) (*wire.FoundInvocations, error) {
	var out wire.FoundInvocations
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/invocations/lookup", in, &out, true)
}

// SubmitInvocations stores several small asynchronous calls of a function at once.
func (c *Client) SubmitInvocations(ctx context.Context, app, name string, in wire.Submissions) (*wire.Submitted, error) {
	var out wire.Submitted
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/submissions", in, &out, true)
}

// ReleaseInvocations deletes the results and dead letters of finished asynchronous calls.
func (c *Client) ReleaseInvocations(ctx context.Context, app string, in wire.InvocationRelease) error {
	return c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/invocations/release", in, nil, true)
}

// RunSQL runs statements on a D1 database of a Worker, which it names by the database or by its binding. It needs
// the deploy scope, because it bypasses the Worker's own checks.
func (c *Client) RunSQL(ctx context.Context, app, name, database string, in wire.SQLRequest) (*wire.SQLResults, error) {
	var out wire.SQLResults
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/databases/"+url.PathEscape(database)+"/sql", in, &out, false)
}

// PutSchedule creates or replaces the function's schedule with a key. Deploys leave it alone.
func (c *Client) PutSchedule(ctx context.Context, app, name string, in wire.ScheduleSpec) (*wire.Schedule, error) {
	var out wire.Schedule
	return &out, c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/schedules", in, &out, true)
}

// ReportMap tells the cluster how far the map is whose calls form a group. The group's counts show the last report for a day.
func (c *Client) ReportMap(ctx context.Context, app, group string, in wire.MapReport) error {
	return c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/groups/"+url.PathEscape(group)+"/map", in, nil, true)
}

// Advisories describes the cluster's advisory data for each ecosystem.
func (c *Client) Advisories(ctx context.Context) ([]wire.AdvisoryData, error) {
	var out wire.List[wire.AdvisoryData]
	err := c.fetch(ctx, "GET", "/v1/advisories", nil, &out, true)
	return out.Items, err
}

// ImportAdvisories replaces the advisories of some ecosystems, and rescans aliased versions. The digests name
// indexes that `covey advisories update` builds and uploads to /v1/code.
func (c *Client) ImportAdvisories(ctx context.Context, in wire.AdvisoryImport) ([]wire.AdvisoryData, error) {
	var out wire.List[wire.AdvisoryData]
	err := c.fetch(ctx, "PATCH", "/v1/advisories", in, &out, true)
	return out.Items, err
}

// Scan matches a version's packages against the current advisories.
func (c *Client) Scan(ctx context.Context, app, name string, version uint64) (*wire.Scan, error) {
	var out wire.Scan
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/versions/"+strconv.FormatUint(version, 10)+"/vulnerabilities", nil, &out, true)
}

// Aliases lists the aliases of a function by name.
func (c *Client) Aliases(ctx context.Context, app, name string) ([]wire.Alias, error) {
	var out wire.List[wire.Alias]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/aliases", nil, &out, true)
	return out.Items, err
}

// Alias describes an alias.
func (c *Client) Alias(ctx context.Context, app, name, alias string) (*wire.Alias, error) {
	var out wire.Alias
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/aliases/"+url.PathEscape(alias), nil, &out, true)
}

// PutAlias creates or moves an alias.
// It returns [ErrConflict] if revision is neither 0 nor the current revision.
func (c *Client) PutAlias(ctx context.Context, app, name, alias string, in wire.AliasChange, revision uint64) (*wire.Alias, error) {
	var out wire.Alias
	return &out, c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/aliases/"+url.PathEscape(alias), in, &out, true, ifMatch(revision)...)
}

// DeleteAlias deletes an alias.
func (c *Client) DeleteAlias(ctx context.Context, app, name, alias string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/aliases/"+url.PathEscape(alias), nil, nil, true)
}

// Rollback moves an alias back to the version that it had before.
func (c *Client) Rollback(ctx context.Context, app, name string, in wire.RollbackRequest) (*wire.Alias, error) {
	var out wire.Alias
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/rollback", in, &out, true)
}

// Apps lists the apps that the caller may see.
func (c *Client) Apps(ctx context.Context) ([]wire.App, error) {
	var out wire.List[wire.App]
	err := c.fetch(ctx, "GET", "/v1/apps", nil, &out, true)
	return out.Items, err
}

// DeleteApp deletes an app with its functions, triggers, data, limits and tokens. It needs an admin, or a
// deploy token for a prefix of apps, which leaves the limits.
func (c *Client) DeleteApp(ctx context.Context, app string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app), nil, nil, true)
}

// PutLimits sets the limits of an app, or of all that match a pattern such as "pr-*".
// It returns [ErrConflict] if revision is neither 0 nor the current revision.
func (c *Client) PutLimits(ctx context.Context, app string, in wire.Limits, revision uint64) error {
	return c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/limits", in, nil, true, ifMatch(revision)...)
}

// NetworkRules returns the network rules for all apps.
func (c *Client) NetworkRules(ctx context.Context) (*wire.NetworkRules, error) {
	var out wire.NetworkRules
	return &out, c.fetch(ctx, "GET", "/v1/network", nil, &out, true)
}

// PutNetworkRules replaces the network rules for all apps.
func (c *Client) PutNetworkRules(ctx context.Context, in wire.NetworkRules) error {
	return c.fetch(ctx, "PUT", "/v1/network", in, nil, true)
}

// BackupSchedule describes the backup schedule and the backups that it keeps.
func (c *Client) BackupSchedule(ctx context.Context) (*wire.Backups, error) {
	var out wire.Backups
	return &out, c.fetch(ctx, "GET", "/v1/backup/schedule", nil, &out, true)
}

// PutBackupSchedule tests the destination, replaces the schedule and starts a backup.
func (c *Client) PutBackupSchedule(ctx context.Context, in wire.BackupSchedule) (*wire.Backups, error) {
	var out wire.Backups
	return &out, c.fetch(ctx, "PUT", "/v1/backup/schedule", in, &out, true)
}

// DeleteBackupSchedule ends the schedule. Its backups stay.
func (c *Client) DeleteBackupSchedule(ctx context.Context) error {
	return c.fetch(ctx, "DELETE", "/v1/backup/schedule", nil, nil, true)
}

// RecordBackup makes a backup that the caller has stored the last good one in the status.
func (c *Client) RecordBackup(ctx context.Context, in wire.SavedBackup) error {
	return c.fetch(ctx, "PUT", "/v1/backup/saved", in, nil, true)
}

// Status describes the cluster as the responding node sees it.
func (c *Client) Status(ctx context.Context) (*wire.Status, error) {
	var out wire.Status
	return &out, c.fetch(ctx, "GET", "/v1/status", nil, &out, true)
}

// Diagnose checks every node's ports, clock, disk and sandbox. It can take several seconds.
func (c *Client) Diagnose(ctx context.Context) ([]wire.Finding, error) {
	var out wire.List[wire.Finding]
	err := c.fetch(ctx, "GET", "/v1/diagnosis", nil, &out, true)
	return out.Items, err
}

// Nodes lists nodes.
func (c *Client) Nodes(ctx context.Context) ([]wire.NodeStatus, error) {
	var out wire.List[wire.NodeStatus]
	err := c.fetch(ctx, "GET", "/v1/nodes", nil, &out, true)
	return out.Items, err
}

// Endpoints lists the URLs at which a client can reach the cluster, those of voters first. It omits nodes
// that may never vote, which are not trusted with tokens.
func (c *Client) Endpoints(ctx context.Context) ([]wire.Endpoint, error) {
	var out wire.List[wire.Endpoint]
	err := c.fetch(ctx, "GET", "/v1/endpoints", nil, &out, true)
	return out.Items, err
}

// UpdateNode changes a node's labels, or whether it may vote. Barring a voter returns once it has lost its votes.
func (c *Client) UpdateNode(ctx context.Context, node string, in wire.NodeUpdate) error {
	return c.fetch(ctx, "PATCH", "/v1/nodes/"+url.PathEscape(node), in, nil, true)
}

// SetVoters chooses the number of voters in both Raft groups. The votes move in the background.
func (c *Client) SetVoters(ctx context.Context, in wire.VotersRequest) error {
	return c.fetch(ctx, "PUT", "/v1/voters", in, nil, true)
}

// Lost lists the data that no reachable node has.
func (c *Client) Lost(ctx context.Context) (*wire.LostReport, error) {
	var out wire.LostReport
	return &out, c.fetch(ctx, "GET", "/v1/lost", nil, &out, true)
}

// DiscardLost deletes what references lost data. It refuses while an unreachable node may have the data.
func (c *Client) DiscardLost(ctx context.Context) (*wire.LostReport, error) {
	var out wire.LostReport
	return &out, c.fetch(ctx, "DELETE", "/v1/lost", nil, &out, true)
}

// Connections lists an app's connections, with their lag and errors.
func (c *Client) Connections(ctx context.Context, app string) ([]wire.Connection, error) {
	var out wire.List[wire.Connection]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/connections", nil, &out, true)
	return out.Items, err
}

// Connection describes a connection, without its credentials.
func (c *Client) Connection(ctx context.Context, app, connection string) (*wire.Connection, error) {
	var out wire.Connection
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection), nil, &out, true)
}

// PutConnection creates or replaces a connection. It first tests Kafka, NATS and PostgreSQL for up to 15 s.
func (c *Client) PutConnection(ctx context.Context, app, connection string, in wire.ConnectionSpec) error {
	return c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection), in, nil, true)
}

// DeleteConnection deletes a connection. It fails if a trigger or a source uses it.
func (c *Client) DeleteConnection(ctx context.Context, app, connection string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection), nil, nil, true)
}

// TestConnection sends one event to an HTTP or SMTP server without retries, and waits up to 30 s for the answer.
func (c *Client) TestConnection(ctx context.Context, app, connection string, in wire.ConnectionTest) (*wire.ConnectionTestResult, error) {
	var out wire.ConnectionTestResult
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection)+"/test", in, &out, false)
}

// PauseConnection makes the cluster leave a connection's server alone. Its events wait, and publishing to it fails.
func (c *Client) PauseConnection(ctx context.Context, app, connection string) error {
	return c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection)+"/pause", nil, nil, true)
}

// ResumeConnection ends a pause. A restored cluster starts with all its connections paused.
func (c *Client) ResumeConnection(ctx context.Context, app, connection string) error {
	return c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection)+"/resume", nil, nil, true)
}

// ClearIncidents forgets the incidents of a connection's triggers and sources.
func (c *Client) ClearIncidents(ctx context.Context, app, connection string) error {
	return c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/connections/"+url.PathEscape(connection)+"/clear", nil, nil, true)
}

// Domains lists the domains that the caller may see, with their certificates.
func (c *Client) Domains(ctx context.Context) ([]wire.Domain, error) {
	var out wire.List[wire.Domain]
	err := c.fetch(ctx, "GET", "/v1/domains", nil, &out, true)
	return out.Items, err
}

// DeleteDomain deletes a domain and its certificate. It fails while a route uses it.
func (c *Client) DeleteDomain(ctx context.Context, domain string) error {
	return c.fetch(ctx, "DELETE", "/v1/domains/"+url.PathEscape(domain), nil, nil, true)
}

// RenewCertificate has the leader order a certificate with ACME. It does not wait for it.
func (c *Client) RenewCertificate(ctx context.Context, domain string) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, "POST", "/v1/domains/"+url.PathEscape(domain)+"/renew", nil, &out, true)
}

// ImportCertificate replaces a domain's certificate and ends its ACME renewals.
func (c *Client) ImportCertificate(ctx context.Context, domain string, in wire.CertificateRequest) (*wire.Domain, error) {
	var out wire.Domain
	return &out, c.fetch(ctx, "PUT", "/v1/domains/"+url.PathEscape(domain)+"/certificate", in, &out, true)
}

// StopExecution ends an execution, unless it has ended. It does not interrupt a running step. Whoever may start one may stop it.
func (c *Client) StopExecution(ctx context.Context, app, name, execution string, in wire.ExecutionChange) (*wire.Execution, error) {
	var out wire.Execution
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/executions/"+url.PathEscape(name)+"/"+url.PathEscape(execution)+"/stop", in, &out, true)
}

// PauseExecution stops invoking the function for an open execution. Its timers and callbacks go on.
func (c *Client) PauseExecution(ctx context.Context, app, name, execution string, in wire.ExecutionChange) (*wire.Execution, error) {
	var out wire.Execution
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/executions/"+url.PathEscape(name)+"/"+url.PathEscape(execution)+"/pause", in, &out, true)
}

// ResumeExecution continues a paused or failed execution, or moves an open one to another version. Finished steps do
// not run again. It fails with 409, and keeps the execution as it was, if the version cannot replay the history.
func (c *Client) ResumeExecution(ctx context.Context, app, name, execution string, in wire.ExecutionChange) (*wire.Execution, error) {
	var out wire.Execution
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/executions/"+url.PathEscape(name)+"/"+url.PathEscape(execution)+"/resume", in, &out, true)
}

// DeleteExecution deletes an execution that has ended, which frees its name.
func (c *Client) DeleteExecution(ctx context.Context, app, name, execution string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/executions/"+url.PathEscape(name)+"/"+url.PathEscape(execution), nil, nil, true)
}

// AnswerCallback answers a callback. It fails with 409 unless an execution waits for it.
func (c *Client) AnswerCallback(ctx context.Context, app string, in wire.CallbackAnswer) error {
	return c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/callbacks", in, nil, false)
}

// AllFunctions lists the functions of all apps that the caller may see. With brief, they lack their aliases.
func (c *Client) AllFunctions(ctx context.Context) ([]wire.Function, error) {
	var out wire.List[wire.Function]
	err := c.fetch(ctx, "GET", "/v1/functions", nil, &out, true)
	return out.Items, err
}

// Deploy creates a new version of a function. The cluster deduplicates deploys by request ID. With 422, nothing
// has changed: the version failed to start (check_failed), has known vulnerabilities (vulnerable), or no node can
// run it (no_node).
func (c *Client) Deploy(ctx context.Context, app, name string, in wire.DeployRequest) (*wire.Deployed, error) {
	var out wire.Deployed
	return &out, c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name), in, &out, true)
}

// InspectCode loads uploaded code in a sandbox, and returns its runtime's description of it. It creates no
// version, and fails like a deploy. Only the runtime azure describes its code.
func (c *Client) InspectCode(ctx context.Context, app, name string, in wire.InspectRequest) (*wire.Inspection, error) {
	var out wire.Inspection
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/inspection", in, &out, true)
}

// Preparations lists the nodes that are fetching, unpacking or compiling the code of a function. That may
// be for a deploy that has not finished, even the first.
func (c *Client) Preparations(ctx context.Context, app, name string) ([]wire.Preparation, error) {
	var out wire.List[wire.Preparation]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/preparations", nil, &out, true)
	return out.Items, err
}

// Restart replaces a function's instances without failing a call, and returns once the new ones are ready. A node
// on which a new one fails to start keeps its old ones, and has an error in the list.
func (c *Client) Restart(ctx context.Context, app, name string) ([]wire.NodeRestart, error) {
	var out wire.List[wire.NodeRestart]
	err := c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/restart", nil, &out, true)
	return out.Items, err
}

// Update creates a version with the live version's code and changed settings. It fails like a deploy. At worst, a
// retry creates an identical version.
func (c *Client) Update(ctx context.Context, app, name string, in wire.UpdateRequest) (*wire.Deployed, error) {
	var out wire.Deployed
	return &out, c.fetch(ctx, "PATCH", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name), in, &out, true)
}

// Function describes a function.
func (c *Client) Function(ctx context.Context, app, name string) (*wire.Function, error) {
	var out wire.Function
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name), nil, &out, true)
}

// DeleteFunction deletes a function with its versions and aliases. It fails if a trigger or an open execution uses it.
func (c *Client) DeleteFunction(ctx context.Context, app, name string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name), nil, nil, true)
}

// Versions lists the versions of a function, oldest first.
func (c *Client) Versions(ctx context.Context, app, name string) ([]wire.Version, error) {
	var out wire.List[wire.Version]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/versions", nil, &out, true)
	return out.Items, err
}

// Version describes a version.
func (c *Client) Version(ctx context.Context, app, name string, version uint64) (*wire.Version, error) {
	var out wire.Version
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/versions/"+strconv.FormatUint(version, 10), nil, &out, true)
}

// DeleteVersion deletes a version that no alias points to and no open execution runs on.
func (c *Client) DeleteVersion(ctx context.Context, app, name string, version uint64) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/functions/"+url.PathEscape(name)+"/versions/"+strconv.FormatUint(version, 10), nil, nil, true)
}

// Grants lists the grants that an app has given or received.
func (c *Client) Grants(ctx context.Context, app string) ([]wire.Grant, error) {
	var out wire.List[wire.Grant]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/grants", nil, &out, true)
	return out.Items, err
}

// AWSSDK describes the SDKs that nodes provide to functions. It is empty if there are none.
func (c *Client) AWSSDK(ctx context.Context) (*wire.AWSSDK, error) {
	var out wire.AWSSDK
	return &out, c.fetch(ctx, "GET", "/v1/aws-sdk", nil, &out, true)
}

// PutAWSSDK replaces the AWS SDKs for new instances. An empty object removes them.
func (c *Client) PutAWSSDK(ctx context.Context, in wire.AWSSDK) error {
	return c.fetch(ctx, "PUT", "/v1/aws-sdk", in, nil, true)
}

// PlanRelease compares an app with a description, and changes nothing. Its error lists every missing secret, domain and
// permission. Create a staged version of each function that has a step, and then call CreateRelease.
func (c *Client) PlanRelease(ctx context.Context, app string, in wire.AppSpec) (*wire.Plan, error) {
	var out wire.Plan
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/plan", in, &out, true)
}

// CreateRelease makes all changes of a plan at once, and waits until the app's sources capture events. It
// creates no release if nothing changes, so repeating it is safe.
func (c *Client) CreateRelease(ctx context.Context, app string, in wire.ReleaseRequest) (*wire.Plan, error) {
	var out wire.Plan
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/releases", in, &out, true)
}

// Releases lists an app's last ten releases, newest first.
func (c *Client) Releases(ctx context.Context, app string) ([]wire.Release, error) {
	var out wire.List[wire.Release]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/releases", nil, &out, true)
	return out.Items, err
}

// Release describes a release.
func (c *Client) Release(ctx context.Context, app, release string) (*wire.Release, error) {
	var out wire.Release
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/releases/"+url.PathEscape(release), nil, &out, true)
}

// RollbackApp returns an app to the versions and triggers of an earlier release. It keeps the sources, and pauses
// newer triggers. Repeating it is safe if the request names the release.
func (c *Client) RollbackApp(ctx context.Context, app string, in wire.AppRollback) (*wire.Plan, error) {
	var out wire.Plan
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/rollback", in, &out, true)
}

// Runtimes lists the managed runtimes.
func (c *Client) Runtimes(ctx context.Context) ([]wire.Runtime, error) {
	var out wire.List[wire.Runtime]
	err := c.fetch(ctx, "GET", "/v1/runtimes", nil, &out, true)
	return out.Items, err
}

// InstallRuntime installs or patches a managed runtime, once its interpreter and its functions have started.
// Upload its layers to the app covey-runtimes first.
func (c *Client) InstallRuntime(ctx context.Context, runtime string, in wire.InstallRequest) (*wire.Runtime, error) {
	var out wire.Runtime
	return &out, c.fetch(ctx, "PUT", "/v1/runtimes/"+url.PathEscape(runtime), in, &out, true)
}

// RollbackRuntime returns a managed runtime to its previous image, and forgets the current one.
func (c *Client) RollbackRuntime(ctx context.Context, runtime string) (*wire.Runtime, error) {
	var out wire.Runtime
	return &out, c.fetch(ctx, "POST", "/v1/runtimes/"+url.PathEscape(runtime)+"/rollback", nil, &out, true)
}

// DeleteRuntime deletes a managed runtime that no version uses.
func (c *Client) DeleteRuntime(ctx context.Context, runtime string) error {
	return c.fetch(ctx, "DELETE", "/v1/runtimes/"+url.PathEscape(runtime), nil, nil, true)
}

// Secrets lists an app's secrets, without their values.
func (c *Client) Secrets(ctx context.Context, app string) ([]wire.Secret, error) {
	var out wire.List[wire.Secret]
	err := c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/secrets", nil, &out, true)
	return out.Items, err
}

// DeleteSecret deletes a secret. It fails while a version with an alias or an open execution names it.
// It stops the instances of other versions that have it, and waits as PutSecret does.
func (c *Client) DeleteSecret(ctx context.Context, app, secret string) error {
	return c.fetch(ctx, "DELETE", "/v1/apps/"+url.PathEscape(app)+"/secrets/"+url.PathEscape(secret), nil, nil, false)
}

// RotateKey replaces the key that seals secrets, and returns when no value uses the old one. Every voter must be
// reachable. It is safe to repeat after an error.
func (c *Client) RotateKey(ctx context.Context) (*wire.Rotation, error) {
	var out wire.Rotation
	return &out, c.fetch(ctx, "POST", "/v1/sealing-key/rotate", nil, &out, true)
}

// Tokens lists the tokens, without their secrets.
func (c *Client) Tokens(ctx context.Context) ([]wire.Token, error) {
	var out wire.List[wire.Token]
	err := c.fetch(ctx, "GET", "/v1/tokens", nil, &out, true)
	return out.Items, err
}

// CreateToken creates an API token or an access key. Its secret is shown only once, so a retry after an unknown
// outcome could leave behind a valid token whose secret was lost.
func (c *Client) CreateToken(ctx context.Context, in wire.TokenRequest) (*wire.NewToken, error) {
	var out wire.NewToken
	return &out, c.fetch(ctx, "POST", "/v1/tokens", in, &out, false)
}

// RevokeToken revokes a token.
func (c *Client) RevokeToken(ctx context.Context, token string) error {
	return c.fetch(ctx, "DELETE", "/v1/tokens/"+url.PathEscape(token), nil, nil, true)
}

// CreateJoinToken creates a token that lets machines join the cluster.
func (c *Client) CreateJoinToken(ctx context.Context, in wire.JoinTokenRequest) (*wire.JoinToken, error) {
	var out wire.JoinToken
	return &out, c.fetch(ctx, "POST", "/v1/join-tokens", in, &out, false)
}

// RotateCA begins to replace the cluster's CA, or finishes that. In between, both CAs work. The first step needs
// every voter, and the second every node. Both are safe to repeat.
func (c *Client) RotateCA(ctx context.Context, in wire.CARotationRequest) (*wire.CARotation, error) {
	var out wire.CARotation
	return &out, c.fetch(ctx, "POST", "/v1/ca/rotate", in, &out, true)
}

// AllSources lists the sources of all apps that the caller may see.
func (c *Client) AllSources(ctx context.Context) ([]wire.Source, error) {
	var out wire.List[wire.Source]
	err := c.fetch(ctx, "GET", "/v1/sources", nil, &out, true)
	return out.Items, err
}

// Source describes a source.
func (c *Client) Source(ctx context.Context, app, kind, source string) (*wire.Source, error) {
	var out wire.Source
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/sources/"+url.PathEscape(kind)+"/"+url.PathEscape(source), nil, &out, true)
}

// PutSource creates a source or replaces its settings.
// It returns [ErrConflict] if revision is neither 0 nor the current revision.
func (c *Client) PutSource(ctx context.Context, app, kind, source string, in wire.SourceSpec, revision uint64) (*wire.Source, error) {
	var out wire.Source
	return &out, c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/sources/"+url.PathEscape(kind)+"/"+url.PathEscape(source), in, &out, true, ifMatch(revision)...)
}

// AllTriggers lists the triggers of all apps that the caller may see.
func (c *Client) AllTriggers(ctx context.Context) ([]wire.Trigger, error) {
	var out wire.List[wire.Trigger]
	err := c.fetch(ctx, "GET", "/v1/triggers", nil, &out, true)
	return out.Items, err
}

// Trigger describes a trigger.
func (c *Client) Trigger(ctx context.Context, app, trigger string) (*wire.Trigger, error) {
	var out wire.Trigger
	return &out, c.fetch(ctx, "GET", "/v1/apps/"+url.PathEscape(app)+"/triggers/"+url.PathEscape(trigger), nil, &out, true)
}

// PutTrigger creates or replaces a trigger.
// It returns [ErrConflict] if revision is neither 0 nor the current revision.
func (c *Client) PutTrigger(ctx context.Context, app, trigger string, in wire.TriggerSpec, revision uint64) (*wire.Trigger, error) {
	var out wire.Trigger
	return &out, c.fetch(ctx, "PUT", "/v1/apps/"+url.PathEscape(app)+"/triggers/"+url.PathEscape(trigger), in, &out, true, ifMatch(revision)...)
}

// PauseTrigger pauses a trigger. Its events are queued until it is resumed, which no deploy or rollback does.
func (c *Client) PauseTrigger(ctx context.Context, app, trigger string) (*wire.Trigger, error) {
	var out wire.Trigger
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/triggers/"+url.PathEscape(trigger)+"/pause", nil, &out, true)
}

// ResumeTrigger ends a trigger's pause.
func (c *Client) ResumeTrigger(ctx context.Context, app, trigger string) (*wire.Trigger, error) {
	var out wire.Trigger
	return &out, c.fetch(ctx, "POST", "/v1/apps/"+url.PathEscape(app)+"/triggers/"+url.PathEscape(trigger)+"/resume", nil, &out, true)
}
