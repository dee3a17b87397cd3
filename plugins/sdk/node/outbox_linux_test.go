package node_test

import (
	"testing"

	"github.com/covey-dev/covey/internal/outbox"
	"github.com/covey-dev/covey/test/testenv"
	"github.com/covey-dev/covey/test/testnet"
)

// TestIntegrationOutbox submits in the transactions of pg and Prisma, and checks the types of such submissions.
func TestIntegrationOutbox(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := newProject(t, "outbox-node")
	world := testnet.Enter(t)
	if world == nil {
		return
	}
	world.Postgres()
	p.env = append(p.env, "DATABASE_URL=postgres://postgres:postgres@127.0.0.1:5432/postgres", "MIGRATION="+outbox.Migration,
		// Prisma would download these engines, which this client does not use, and look for a new release.
		"PRISMA_SCHEMA_ENGINE_BINARY=/bin/false", "PRISMA_QUERY_ENGINE_LIBRARY=/bin/false", "CHECKPOINT_DISABLE=1")
	p.run("../node_modules/prisma/build/index.js", "generate")
	p.run("--test", "outbox.test.mjs")
	p.checkTypes("outbox.mts")
}
