package python_test

import (
	"testing"

	"github.com/covey-dev/covey/internal/outbox"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// TestIntegrationOutbox submits in the transactions of psycopg, SQLAlchemy and Django.
func TestIntegrationOutbox(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	packages := testenv.Dependency(t, "tasks-python") + ":" + testenv.Dependency(t, "outbox-python")
	world := testnet.Enter(t)
	if world == nil {
		return
	}
	world.Postgres()
	unittest(t, interpreter, "test_outbox.py", "PYTHONPATH="+packages,
		"DATABASE_URL=postgres://postgres:postgres@127.0.0.1:5432/postgres", "MIGRATION="+outbox.Migration)
}
