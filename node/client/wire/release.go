package wire

import (
	"time"
)

// AppSpec is what an app should consist of. A release removes the functions and triggers
// that it leaves out, unless Only is set. It never removes a source.
type AppSpec struct {
	// Only limits the release to one function, its triggers and the sources that they use.
	Only string `json:"only,omitempty"`
	// Prune removes that function's other triggers.
	Prune     bool                   `json:"prune,omitempty"`
	Functions map[string]AppFunction `json:"functions,omitempty"`
	// Triggers may use sources that are not listed. Those keep their settings, or get the defaults.
	Triggers map[string]TriggerSpec `json:"triggers,omitempty"`
	// Sources are keyed by KIND/NAME.
	Sources map[string]AppSource `json:"sources,omitempty"`
	// Connections defines those to Kafka, NATS and PostgreSQL. One without a URL only has to exist.
	Connections map[string]ConnectionSpec `json:"connections,omitempty"`
	// Secrets names those that must exist, besides the ones that functions and connections name.
	Secrets []string `json:"secrets,omitempty"`
	// Force plans a new version of every function.
	Force bool `json:"force,omitempty"`
	// FailOn is a threshold as in [AdvisoryPolicy], for the functions that get no new version.
	FailOn string `json:"fail_on,omitempty"`
	// Migration names a job. If the plan has a step for it, the client runs it before it stages the other functions.
	Migration string `json:"migration,omitempty"`
	// Project and Profile say where the description comes from. A release from other ones than the
	// last needs a confirmation. A project is REPOSITORY[:FOLDER]. An empty part is unknown, and matches any.
	Project string `json:"project,omitempty"`
	Profile string `json:"profile,omitempty"`
	// Folder is HOST:PATH of the description, with Only. It comes back in a [Predecessor]. Send it only after a plan with RecordsFolder.
	Folder string `json:"folder,omitempty"`
	// Replaces names a function that the one in Only takes the place of. The release removes it, and its triggers pass to
	// the new function or end. It has no effect if there is no such function.
	Replaces string `json:"replaces,omitempty"`
}

// AppFunction is a function of an [AppSpec].
type AppFunction struct {
	FunctionSpec
	// Version is the staged version that the plan has asked for. It is 0 in the request for that plan.
	Version uint64 `json:"version,omitempty"`
	// Flags is the [DeployRequest.Flags] of a staged version. With it, the plan reuses only a version that has recorded the same.
	Flags *[]string `json:"flags,omitempty"`
}

// AppSource is a source of an [AppSpec].
type AppSource struct {
	SourceSpec
	// Given names the settings to apply with [AppSpec.Only], as in covey.yaml. The others keep their values.
	Given []string `json:"given,omitempty"`
}

// Plan lists what a release changes.
type Plan struct {
	App   string     `json:"app"`
	Steps []PlanStep `json:"steps"`
	// Base identifies the state to which the steps apply.
	Base     string   `json:"base"`
	Warnings []string `json:"warnings,omitempty"`
	// Versions holds the live version of each function afterwards, if it exists yet.
	Versions map[string]uint64 `json:"versions,omitempty"`
	// Flags has [DeployRequest.Flags] of each function's live version, if that is known. RecordsFlags means that every node takes that field.
	Flags        map[string][]string `json:"flags,omitempty"`
	RecordsFlags bool                `json:"records_flags,omitempty"`
	// Leftovers names the running triggers that an earlier deploy of the function has made, that the description lacks,
	// and that stay without [AppSpec.Prune].
	Leftovers []string `json:"leftovers,omitempty"`
	// Predecessors lists the functions whose triggers would run beside the first ones of [AppSpec.Only]. If that function
	// is one of them under a new name, plan again with [AppSpec.Replaces].
	Predecessors []Predecessor `json:"predecessors,omitempty"`
	// RecordsFolder means that the release would store [AppSpec.Folder].
	RecordsFolder bool `json:"records_folder,omitempty"`
	// Databases names, by function, a database file that would be lost with an instance. The cluster refuses such a release.
	Databases map[string]string `json:"databases,omitempty"`
	// Provisional means that the plan lacks what depends on the tasks of its new versions. Plan again once those are staged.
	Provisional bool `json:"provisional,omitempty"`
	// Restores is the release that a rollback returns to.
	Restores uint64 `json:"restores,omitempty"`
	// Release is the app's current release once the plan is committed, and 0 before.
	Release uint64 `json:"release,omitempty"`
}

// Predecessor is a function that was deployed on its own, and has running triggers.
type Predecessor struct {
	Function string `json:"function"`
	// Project and Folder are those of its [AppSpec], as far as they are known.
	Project  string   `json:"project,omitempty"`
	Folder   string   `json:"folder,omitempty"`
	Triggers []string `json:"triggers"`
	// SameEvents means that one of its deployed triggers has the schedule or the source of a new one.
	SameEvents bool `json:"same_events,omitempty"`
	// Identical means that it has the code and the settings of the new function.
	Identical bool `json:"identical,omitempty"`
}

// PlanStep changes one part of an app.
type PlanStep struct {
	Action string `json:"action" enum:"new,changed,removed,paused,run"`
	// Kind is function, task, trigger, connection, domain, app, migration or a kind of source.
	Kind    string   `json:"kind"`
	Name    string   `json:"name"`
	Changes []Change `json:"changes,omitempty"`
	// Access says whether a new or changed route needs credentials.
	Access string `json:"access,omitempty" enum:"public,guarded"`
	// Deletes describes the data that the step deletes, which needs a confirmation.
	Deletes string `json:"deletes,omitempty"`
	// Overwrites describes the canary, the route's protection, the change made by hand or the other project's deploy that the
	// step replaces, which needs a confirmation too.
	Overwrites string `json:"overwrites,omitempty"`
	// Text describes the step in one line.
	Text string `json:"text"`
}

// Risk says why the step needs a confirmation, as in "delete the backlog of trigger/mail". It is "" if it needs none.
func (s PlanStep) Risk() string {
	switch {
	case s.Deletes != "" && s.Overwrites != "":
		return "delete " + s.Deletes + ", and overwrite " + s.Overwrites
	case s.Deletes != "":
		return "delete " + s.Deletes
	case s.Overwrites != "":
		return "overwrite " + s.Overwrites
	}
	return ""
}

// ConnectionSpec says how to reach a server. Kafka, NATS and PostgreSQL take the secrets and
// certificates. HTTP and SMTP take the other settings, whose texts are templates with
// placeholders such as {{data.total}}.
type ConnectionSpec struct {
	// URL is ENGINE[+tls]://[USER@]HOST[:PORT][,HOST…][/DATABASE][?OPTIONS], or an http, https, smtp, smtps or
	// smtp+insecure URL. Those are stored sealed, and responses contain only their scheme and host.
	// With aws://REGION, the connection passes AWS's services on.
	URL string `json:"url"`
	// PasswordSecret names the secret that holds the password, or a NATS token or credentials file.
	PasswordSecret string `json:"password_secret,omitempty"`
	// CA replaces the CAs of the machine. It is PEM, like Certificate and the value of KeySecret.
	CA          string `json:"ca,omitempty"`
	Certificate string `json:"certificate,omitempty"`
	KeySecret   string `json:"key_secret,omitempty"`

	// Header is stored sealed, and no response contains it.
	Header map[string]string `json:"header,omitempty"`
	// Method is POST if empty.
	Method      string `json:"method,omitempty" enum:"POST,PUT,PATCH"`
	ContentType string `json:"content_type,omitempty"`
	// Body is the payload of the event if empty.
	Body        string   `json:"body,omitempty"`
	MailFrom    string   `json:"mail_from,omitempty"`
	MailTo      []string `json:"mail_to,omitempty"`
	MailSubject string   `json:"mail_subject,omitempty"`

	// Service lists the signing names of the services that a connection to aws://REGION passes on.
	Service []string `json:"service,omitempty"`
	// AccessKeyID and SecretAccessKey are stored sealed, and no response contains them.
	AccessKeyID     string `json:"access_key_id,omitempty"`
	SecretAccessKey string `json:"secret_access_key,omitempty"`
	// Endpoint is the URL of a compatible server. Empty means AWS itself.
	Endpoint string `json:"endpoint,omitempty"`
}

// ReleaseRequest commits a plan.
type ReleaseRequest struct {
	AppSpec
	// Base is that of the [Plan]. The request fails with 409 if the app has changed since.
	Base string `json:"base"`
	// Confirmed lists, as KIND/NAME, the steps that may delete data or overwrite something.
	Confirmed []string `json:"confirmed,omitempty"`
	// Commit is the Git commit, for display.
	Commit string `json:"commit,omitempty"`
	// NoCheck moves the traffic at once, without starting instances for it first.
	NoCheck bool `json:"no_check,omitempty"`
}

// Release is what was live in an app after a change to its live versions or its triggers.
type Release struct {
	App     string    `json:"app"`
	Number  uint64    `json:"release"`
	Created time.Time `json:"created"`
	// By describes the token that made it.
	By     string `json:"by,omitempty"`
	Commit string `json:"commit,omitempty"`
	// Restores is the release that it returned to, if it is a rollback.
	Restores uint64 `json:"restores,omitempty"`
	// Canaries describes the functions whose calls were split, as in "3 (10% to 4)".
	Canaries map[string]string `json:"canaries,omitempty"`
	Changes  []string          `json:"changes"`
	Versions map[string]uint64 `json:"versions,omitempty"`
	Triggers []string          `json:"triggers,omitempty"`
}

// AppRollback returns an app to an earlier release.
type AppRollback struct {
	// Only limits the rollback to one function and its triggers.
	Only string `json:"only,omitempty"`
	// Project is as in AppSpec, if a folder has chosen what to roll back. Undoing another project's deploy needs a confirmation.
	Project string `json:"project,omitempty"`
	// To is the release. The default is the newest earlier one that has not been rolled back.
	To uint64 `json:"to,omitempty"`
	// DryRun only returns the plan.
	DryRun bool `json:"dry_run,omitempty"`
	// Base, if set, is that of the plan. It also confirms the steps that overwrite something, which fail without it.
	Base string `json:"base,omitempty"`
	// NoCheck skips the start of the release's versions.
	NoCheck bool `json:"no_check,omitempty"`
}
