package deploy

import (
	"fmt"
	"net"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/node/client/wire"
)

// databaseFileError refuses a web app whose start has written a database.
func databaseFileError(name string) error {
	return &StartCheckError{
		Reason: fmt.Sprintf("nothing was deployed, because the new version writes the database file %.200q, which other instances do not see and which "+
			"is lost when its instance stops; keep the data in a table, a bucket or PostgreSQL, or list the file under temporary_databases", name),
		Proposal: []wire.ProposedSetting{{Name: wire.TemporaryDatabase, Value: name, Reason: "its start writes this file"}},
	}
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
