package deploy

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/executor"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/node/invoke"
)

// searchTimeout is how long a busy node may take to search the files of its instances.
const searchTimeout = 5 * time.Second

// databaseFileError refuses a web app whose start has written a database.
func databaseFileError(name string) error {
	return &StartCheckError{
		Reason: fmt.Sprintf("nothing was deployed, because the new version writes the database file %.200q, which other instances do not see and which "+
			"is lost when its instance stops; keep the data in a table, a bucket or PostgreSQL, or list the file under temporary_databases", name),
		Proposal: []wire.ProposedSetting{{Name: wire.TemporaryDatabase, Value: name, Reason: "its start writes this file"}},
	}
}

// Outgoing is a version whose instances a change stops.
type Outgoing struct {
	Key executor.Key
	// Temporary has the patterns of the databases that its successors waive.
	Temporary []string
}

// MayStopInstances reports whether a command can take a version's last alias, or change one of its secrets.
// It leaves out the deletion of a function or an app, whose purpose that is.
func MayStopInstances(cmd *clusterpb.Command) bool {
	deploys := cmd.GetDeploy() != nil || cmd.GetCommitRelease() != nil
	movesAlias := cmd.GetPutAlias() != nil || cmd.GetDeleteAlias() != nil
	return deploys || movesAlias || cmd.GetPut().GetResource().GetSecret() != nil
}

// outgoingVersions returns those versions of an app that lose their last alias, or that have an alias and get a new secret.
func outgoingVersions(before, after *state.View, app state.AppName) (all []Outgoing) {
	for _, f := range before.Functions(app) {
		next := after.Function(app, f.Name)
		for _, v := range f.Versions {
			if !f.Aliased(v.Key.Number) {
				continue
			}
			stays := next != nil && next.Aliased(v.Key.Number)
			if !stays || after.SecretsRevision(v) != before.SecretsRevision(v) {
				all = append(all, Outgoing{invoke.KeyOf(v.Key), successorsWaive(f, next)})
			}
		}
	}
	return all
}

// successorsWaive returns the temporary databases of a function's live version after a change, and of the versions
// that get their first alias. after is nil if the change removes the function.
func successorsWaive(before, after *state.Function) (patterns []string) {
	if after == nil {
		return nil
	}
	for _, v := range after.Versions {
		arrives := after.Aliased(v.Key.Number) && !before.Aliased(v.Key.Number)
		if arrives || v.Key.Number == after.Alias(state.Live).Version {
			patterns = append(patterns, v.Config.GetTemporaryDatabases()...)
		}
	}
	return patterns
}

// Databases returns, by function, an unwaived database file of the versions' instances. A node that
// does not answer counts as having none, because the change may be what repairs the function.
func (s *Instances) Databases(ctx context.Context, versions []Outgoing) map[string]string {
	files := map[string]string{}
	for _, r := range s.databases.Live(ctx, versions) {
		maps.Copy(files, r.Reply)
	}
	return files
}

func (s *Instances) databasesHere(_ context.Context, versions []Outgoing) (map[string]string, error) {
	files := map[string]string{}
	for _, v := range versions {
		if name := s.Executor.Database(v.Key, v.Temporary); name != "" {
			files[v.Key.Function] = name
		}
	}
	return files, nil
}

// LostDatabases returns, by function, a database file that a change of an app would delete with an instance.
func (d *Deployer) LostDatabases(ctx context.Context, before, after *state.View, app state.AppName) map[string]string {
	versions := outgoingVersions(before, after, app)
	if len(versions) == 0 {
		return nil
	}
	return d.Instances.Databases(ctx, versions)
}

// KeepDatabases refuses a change of an app that would delete a database file.
func (d *Deployer) KeepDatabases(ctx context.Context, before, after *state.View, app state.AppName) error {
	return lossError(after, app, d.LostDatabases(ctx, before, after, app))
}

// CheckRestart refuses a restart that would delete a database file. As in [Deployer.KeepDatabases], only the versions with an alias count.
func (d *Deployer) CheckRestart(ctx context.Context, f *state.Function) error {
	var versions []Outgoing
	for _, v := range f.Versions {
		if f.Aliased(v.Key.Number) {
			versions = append(versions, Outgoing{invoke.KeyOf(v.Key), successorsWaive(f, f)})
		}
	}
	return lossError(d.View(), f.App, d.Instances.Databases(ctx, versions))
}

// lossError returns nil, or names the first of the files that a change would delete. after is the state that the change would lead to.
func lossError(after *state.View, app state.AppName, files map[string]string) error {
	if len(files) == 0 {
		return nil
	}
	function := slices.Min(slices.Collect(maps.Keys(files)))
	remedy := fmt.Sprintf("give the file up with `covey function update %s/%s --waive database:PATH`, or deploy with that waiver (temporary_databases in the API)", app, function)
	if after.Function(app, state.FunctionName(function)) == nil {
		remedy = fmt.Sprintf("run `covey function delete %s/%s`", app, function)
	}
	return errdefs.New(errdefs.ErrConflict, fmt.Sprintf("nothing was changed, because an instance of %s has the database file %.200q, which would be lost with it; "+
		"save its data through the function, and then %s", function, files[function], remedy))
}

// databaseWarnings warns if a version may use up a database's connections. A function with tasks gets a proposal instead.
func databaseWarnings(cfg *clusterpb.VersionConfig) []string {
	database := unlimitedDatabase(cfg)
	if database == "" || state.HasTasks(cfg) {
		return nil
	}
	return []string{database + ", whose connections a spike or a slow query can use up; set maxConcurrency below the number that it accepts"}
}

// unlimitedDatabase returns a text such as "db:5432 looks like PostgreSQL" if a version may reach a database and has no maxConcurrency.
func unlimitedDatabase(cfg *clusterpb.VersionConfig) string {
	if cfg.GetMaxConcurrency() > 0 {
		return ""
	}
	databases := map[string]string{"1433": "SQL Server", "1521": "Oracle", "3306": "MySQL", "5432": "PostgreSQL", "5433": "PostgreSQL", "6432": "PgBouncer"}
	for _, entry := range cfg.GetNetwork() {
		_, port, _ := net.SplitHostPort(entry) // an entry need not have a port
		if name, ok := databases[port]; ok {
			return entry + " looks like " + name
		}
	}
	return ""
}
