package appconfig

import (
	"go/format"
	"testing"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/test/settingtest"
	"github.com/covey-dev/covey/test/testenv"
)

// TestGeneratedClientTypes generates the API's structs, so that the client does not have
// to import this package.
func TestGeneratedClientTypes(t *testing.T) {
	t.Parallel()
	source, err := format.Source([]byte(`// Code generated from the settings in node/appconfig by make generate. DO NOT EDIT.

package wire

// FunctionSpec defines a version. A zero field selects the default, and the default Runtime is
// "go". Responses show the values of Env as [Redacted]. MaxQueued applies across the cluster
// if MaxInstances is set, and otherwise per node. The MaxConcurrency, Rate and Burst of the "live"
// version apply to all versions.
type FunctionSpec struct {
` + settingtest.GoFields(Function(new(clusterpb.VersionConfig))) + `// Provisioned keeps instances warm on a schedule.
Provisioned []Provision ` + "`json:\"provisioned,omitempty\"`" + `
// TaskDefaults holds for the tasks whose code does not say otherwise.
TaskDefaults TaskSettings ` + "`json:\"task_defaults,omitzero\"`" + `
// Tasks overrides what the code declares, by the task's name.
Tasks map[string]TaskSettings ` + "`json:\"tasks,omitempty\"`" + `
// Permissions lists what the function may do, such as "table/carts: [get, put]". If it is nil,
// the function may use its own app.
Permissions *[]string ` + "`json:\"permissions,omitzero\"`" + `
// SingleVersion means that only the live version may run, because its instances own data. Like the next four
// fields, it comes from the translator of another platform's project.
SingleVersion bool ` + "`json:\"single_version,omitempty\"`" + `
// StateBucket is the bucket in which instances keep their data. Writing to it needs the deploy scope.
StateBucket string ` + "`json:\"state_bucket,omitempty\"`" + `
// Data names what the version keeps, such as "D1 database main". A deploy asks before it leaves one behind.
Data []string ` + "`json:\"data,omitempty\"`" + `
// KeyedHandlers lists the handlers that need a key, if the function checks keys itself.
KeyedHandlers []string ` + "`json:\"keyed_handlers,omitempty\"`" + `
// KeylessHandlers lists its other handlers. A change asks before it moves one here.
KeylessHandlers []string ` + "`json:\"keyless_handlers,omitempty\"`" + `
// TemporaryDatabases has patterns of the database files that an instance may write, although they are lost with each instance.
TemporaryDatabases []string ` + "`json:\"temporary_databases,omitempty\"`" + `
// Publish has patterns of the files that public routes may serve although they look private, such as "public/examples/**/*.sql".
// They start at the top of the package.
Publish []string ` + "`json:\"publish,omitempty\"`" + `
// Artifacts holds the code, at most one artifact per platform.
Artifacts []Artifact ` + "`json:\"artifacts\"`" + `
}

// TaskSettings holds settings of a task. A zero field sets nothing.
type TaskSettings struct {
` + settingtest.GoFields(Task(new(clusterpb.Task))) + `}

// Limits caps an app's resource use. A zero field sets no limit, except that MaxStorageBytes
// has a default. Budgets apply to calendar months in UTC.
type Limits struct {
` + settingtest.GoFields(Limits(new(clusterpb.Limits))) + "Advisories AdvisoryPolicy `json:\"advisories,omitzero\"`\n" +
		"Network NetworkRules `json:\"network,omitzero\"`\n}\n"))
	if err != nil {
		t.Fatal(err)
	}
	testenv.Generated(t, "../client/wire/appconfig_gen.go", string(source))
}
