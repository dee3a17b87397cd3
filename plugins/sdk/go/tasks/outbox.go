package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/internal/value"
)

// rowsAtOnce limits the rows of one INSERT.
const rowsAtOnce = 1000

// execFunc runs a statement in the user's transaction.
type execFunc func(ctx context.Context, statement string, args ...any) error

// WithTx submits inside a transaction of pgx, such as a pgx.Tx. The submission inserts a row into the table covey_outbox,
// and does not contact the cluster. If the transaction commits, the call runs. Otherwise the call never exists.
func WithTx[Tag any](tx interface {
	Exec(ctx context.Context, statement string, args ...any) (Tag, error)
},
) Option {
	return Option{tx: func(ctx context.Context, statement string, args ...any) error {
		_, err := tx.Exec(ctx, statement, args...)
		return err
	}}
}

// WithSQLTx is [WithTx] for package database/sql, and for libraries that build on it.
func WithSQLTx(tx interface {
	ExecContext(ctx context.Context, statement string, args ...any) (sql.Result, error)
},
) Option {
	return Option{tx: func(ctx context.Context, statement string, args ...any) error {
		_, err := tx.ExecContext(ctx, statement, args...)
		return err
	}}
}

// outbox reaches the task of that name through a table in the submitter's database.
type outbox string

func (task outbox) submit(ctx context.Context, input any, o callOptions) (receipt, error) {
	receipts, err := task.submitAll(ctx, []any{input}, o)
	if err != nil {
		return receipt{}, err
	}
	return receipts[0], nil
}

func (task outbox) submitAll(ctx context.Context, inputs []any, o callOptions) (receipts []receipt, _ error) {
	running := covey.FromContext(ctx)
	options := rowOptions(running, o.request().Attributes)
	if err := options.Validate(); err != nil {
		return nil, err
	}
	for inputs := range slices.Chunk(inputs, rowsAtOnce) {
		var rows []string
		var inserted []receipt
		args := []any{appOf(running), string(task)}
		for _, input := range inputs {
			payload, isBytes := input.([]byte)
			if options.ContentType = value.TypeBytes; !isBytes {
				payload, _ = input.(json.RawMessage)
				options.ContentType = ""
			}
			encoded, _ := json.Marshal(options) // strings and numbers
			id := wire.OutboxPrefix + strconv.FormatInt(time.Now().UnixMilli(), 16) + rand.Text()
			rows = append(rows, fmt.Sprintf("($1, $2, $%d, $%d, coalesce($%d::bytea, ''))", len(args)+1, len(args)+2, len(args)+3))
			args = append(args, id, string(encoded), payload)
			inserted = append(inserted, receipt{Receipt: covey.Receipt{ID: id}})
		}
		if err := o.tx(ctx, "INSERT INTO covey_outbox (app, name, id, options, payload) VALUES "+strings.Join(rows, ", "), args...); err != nil {
			return receipts, fmt.Errorf("insert into the table that `covey outbox migration` creates: %w", err)
		}
		receipts = append(receipts, inserted...)
	}
	return receipts, nil
}

// appOf returns the app whose task a submission means.
func appOf(running covey.Invocation) string {
	if client := connected.Load(); client != nil && running.App == "" {
		return client.App()
	}
	return cmp.Or(running.App, os.Getenv("COVEY_APP"), "default")
}

// rowOptions returns the options of a submission, with what it inherits from the running call.
func rowOptions(running covey.Invocation, given frame.Attributes) (o wire.OutboxOptions) {
	if given.Get(frame.OptionNoGroup) == "" {
		o.Group = cmp.Or(given.Get(frame.OptionGroup), running.Group)
	}
	o.Priority = given.Get(frame.OptionPriority)
	o.OrderKey = given.Get(frame.OptionKey)
	o.Dedup = given.Get(frame.OptionDedup)
	o.Unique = given.Get(frame.OptionUnique)
	o.After = given.Get(frame.OptionAfter)
	o.Replace = given.Get(frame.OptionReplace) != ""
	o.DelayMS, _ = strconv.ParseInt(given.Get(frame.OptionDelay), 10, 64) // it is absent, or a number
	o.Trace = cmp.Or(given.Get(frame.OptionTrace), running.Trace)
	o.Parent = cmp.Or(running.Task, running.Function)
	o.Depth = uint8(running.Depth)
	return o
}
