package tasks_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/tasks"
)

// recordingTx keeps the arguments of each statement.
type recordingTx struct {
	statements [][]any
	err        error
}

func (tx *recordingTx) ExecContext(_ context.Context, _ string, args ...any) (sql.Result, error) {
	tx.statements = append(tx.statements, args)
	return nil, tx.err
}

func TestRowInheritsFromTheRunningCall(t *testing.T) {
	t.Parallel()
	ctx := covey.NewContext(t.Context(), covey.Invocation{App: "shop", Function: "worker", Task: "order", Group: "acme", Trace: "trace", Depth: 3})
	ship := tasks.New[[]byte, struct{}]("ship")
	const inherited = `"content_type":"application/octet-stream","trace":"trace","parent":"order","depth":3}`
	for want, options := range map[string][]tasks.Option{
		`{"group":"acme",`:                  nil,
		`{`:                                 {tasks.WithGroup("")},
		`{"group":"other","delay_ms":2000,`: {tasks.WithGroup("other"), tasks.WithDelay(2 * time.Second)},
	} {
		tx := new(recordingTx)
		call, err := ship.Submit(ctx, []byte("box"), append(options, tasks.WithSQLTx(tx))...)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := fmt.Sprintf("%s", tx.statements), fmt.Sprintf("[[shop ship %s %s box]]", call.ID, want+inherited); got != want {
			t.Errorf("the row is %s, want %s", got, want)
		}
	}
}

func TestSubmissionsInATransactionAreChunkedAndReportFailures(t *testing.T) {
	t.Parallel()
	count := tasks.New[int, struct{}]("count")
	tx := new(recordingTx)
	calls, err := count.SubmitAll(t.Context(), make([]int, 2500), tasks.WithSQLTx(tx))
	if err != nil || len(tx.statements) != 3 || !strings.HasPrefix(calls[2499].ID, "tx-") {
		t.Errorf("got %d statements, the last call %+v, and %v", len(tx.statements), calls[2499], err)
	}
	tx = &recordingTx{err: sql.ErrTxDone}
	if _, err := count.Submit(t.Context(), 1, tasks.WithSQLTx(tx), tasks.WithReplace()); err == nil || len(tx.statements) > 0 {
		t.Errorf("invalid options have reached the database: %v", err)
	}
	if call, err := count.Submit(t.Context(), 1, tasks.WithSQLTx(tx)); !errors.Is(err, sql.ErrTxDone) || call.ID != "" {
		t.Errorf("a failed insertion returns %+v, %v", call, err)
	}
}
