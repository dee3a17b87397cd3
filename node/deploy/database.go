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

// outgoing is a version whose instances a change stops.
type outgoing struct {
	Key executor.Key
	// Temporary has the patterns of the databases that its successor waives.
	Temporary []string
}

// outgoingVersions returns the versions of an app that lose their last alias.
func outgoingVersions(before, after *state.View, app state.AppName) (all []outgoing) {
	for _, f := range before.Functions(app) {
		next := after.Function(app, f.Name)
		var temporary []string
		if next != nil {
			temporary = next.Version(next.Alias(state.Live).Version).Config.GetTemporaryDatabases()
		}
		for _, v := range f.Versions {
			stays := next != nil && next.Aliased(v.Key.Number)
			if f.Aliased(v.Key.Number) && !stays {
				all = append(all, outgoing{invoke.KeyOf(v.Key), temporary})
			}
		}
	}
	return all
}

// LostDatabases returns, by function, a database file that a change of an app would delete with an instance. A node that
// does not answer counts as having none, because the change may be what repairs the function.
func (s *Instances) LostDatabases(ctx context.Context, before, after *state.View, app state.AppName) map[string]string {
	versions := outgoingVersions(before, after, app)
	if len(versions) == 0 {
		return nil
	}
	files := map[string]string{}
	for _, r := range s.databases.Live(ctx, versions) {
		maps.Copy(files, r.Reply)
	}
	return files
}

func (s *Instances) databasesHere(_ context.Context, versions []outgoing) (map[string]string, error) {
	files := map[string]string{}
	for _, v := range versions {
		if name := s.Executor.Database(v.Key, v.Temporary); name != "" {
			files[v.Key.Function] = name
		}
	}
	return files, nil
}

// KeepDatabases refuses a deploy that would delete a database file.
func (d *Deployer) KeepDatabases(ctx context.Context, before, after *state.View, app state.AppName) error {
	files := d.Instances.LostDatabases(ctx, before, after, app)
	if len(files) == 0 {
		return nil
	}
	function := slices.Min(slices.Collect(maps.Keys(files)))
	remedy := "list the file under temporary_databases (in covey.yaml, waive database:PATH)"
	if after.Function(app, state.FunctionName(function)) == nil {
		remedy = fmt.Sprintf("run `covey function delete %s/%s`", app, function)
	}
	return errdefs.New(errdefs.ErrConflict, fmt.Sprintf("nothing was deployed, because an instance of %s has the database file %.200q, which would be lost with it; "+
		"save its data through the function, and then %s", function, files[function], remedy))
}

// databaseWarnings warns if nothing bounds a version's connections to a database. Servers that
// accept thousands by default, such as Redis and MongoDB, need no warning.
func databaseWarnings(cfg *clusterpb.VersionConfig) []string {
	if cfg.GetMaxConcurrency() > 0 {
		return nil
	}
	databases := map[string]string{"1433": "SQL Server", "1521": "Oracle", "3306": "MySQL", "5432": "PostgreSQL", "5433": "PostgreSQL", "6432": "PgBouncer"}
	for _, entry := range cfg.GetNetwork() {
		_, port, _ := net.SplitHostPort(entry) // an entry need not have a port
		if name, ok := databases[port]; ok {
			return []string{fmt.Sprintf("%s looks like %s, whose connections a spike or a slow query can use up; "+
				"set maxConcurrency below the number that it accepts", entry, name)}
		}
	}
	return nil
}
