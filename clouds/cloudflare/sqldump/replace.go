package sqldump

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/covey-dev/covey/internal/backoff"
	"github.com/covey-dev/covey/node/client"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// partBytes is less than a request may have, because the instance makes a dozen copies of each part.
	partBytes = 1 << 20
	// outcomeTimeout bounds the wait for the outcome of a commit that got no answer. The database may have to move first.
	outcomeTimeout = 2 * time.Minute
	// cancelTimeout bounds a cancel that only frees space early, or that follows an interrupt.
	cancelTimeout = 5 * time.Second
)

// Importer takes one step of an import, and returns its state.
type Importer func(ctx context.Context, step wire.SQLImport) (state string, _ error)

// Replace drops what [DB.Schema] has returned, runs a dump and applies the migrations that it lacks, all in one
// transaction. It calls progress with the number of the dump's statements that it has uploaded.
func (send Importer) Replace(ctx context.Context, schema []Object, d *Dump, progress func(statements int)) error {
	id := rand.Text()
	parts, err := send.upload(ctx, id, schema, d, progress)
	if err != nil {
		_, _ = send.cancel(ctx, id, cancelTimeout) // otherwise the parts expire
		return unchanged(err)
	}
	err = send.expect(ctx, wire.SQLImport{ID: id, Step: wire.SQLImportCommit, Part: parts}, wire.SQLImportDone)
	if err == nil {
		return nil
	}
	// Perhaps only the answer was lost. A cancel finds out, and also stops a commit that is still on its way.
	state, cancelErr := send.cancel(ctx, id, outcomeTimeout)
	switch {
	case cancelErr != nil:
		return fmt.Errorf("%w; the database holds either all of the dump or all of its old content, and does not say which: %w", err, cancelErr)
	case state == wire.SQLImportDone:
		return nil
	case errors.Is(err, client.ErrTimeout):
		return fmt.Errorf("%w; the whole dump must run within one call", unchanged(err))
	}
	return unchanged(err)
}

func unchanged(err error) error { return fmt.Errorf("nothing has changed: %w", err) }

func (send Importer) upload(ctx context.Context, id string, schema []Object, d *Dump, progress func(int)) (parts int, _ error) {
	var drops []string
	for _, o := range slices.Backward(schema) {
		if o.Type == "table" || o.Type == "view" { // without its indexes, dropping a table could take quadratic time
			drops = append(drops, "DROP "+o.Type+" "+quote(o.Name))
		}
	}
	add := func(statements []string) error {
		step := wire.SQLImport{ID: id, Step: wire.SQLImportAdd, Part: parts, Statements: statements}
		parts++
		return send.expect(ctx, step, wire.SQLImportStaged)
	}
	if err := add(drops); err != nil {
		return 0, err
	}
	sent := 0
	for batch, err := range batches(d.statements, partBytes) {
		if err != nil {
			return 0, err
		}
		if err := add(batch); err != nil {
			return 0, err
		}
		sent += len(batch)
		progress(sent)
	}
	return parts, nil
}

// expect takes a step that must lead to a state.
func (send Importer) expect(ctx context.Context, step wire.SQLImport, want string) error {
	state, err := send(ctx, step)
	if err == nil && state != want {
		return fmt.Errorf("the import is %q instead of %s", state, want)
	}
	return err
}

// cancel tries until the database answers. If ctx has already ended, it still tries for cancelTimeout.
func (send Importer) cancel(ctx context.Context, id string, timeout time.Duration) (state string, _ error) {
	if ctx.Err() != nil {
		ctx = context.WithoutCancel(ctx)
		timeout = cancelTimeout
	}
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	for {
		state, err := send(ctx, wire.SQLImport{ID: id, Step: wire.SQLImportCancel})
		if ended := state == wire.SQLImportDone || state == wire.SQLImportCanceled; err == nil && !ended {
			err = fmt.Errorf("the import is %q after its cancellation", state)
		}
		if err == nil || !backoff.Sleep(ctx, time.Second) {
			return state, err
		}
	}
}
