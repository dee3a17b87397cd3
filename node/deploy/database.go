package deploy

import (
	"fmt"
	"net"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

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
