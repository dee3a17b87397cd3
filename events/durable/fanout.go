package durable

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/events/durable/durablepb"
)

// The SDKs record a map or a parallel as succeeded even if its items have failed, and leave it to the code to raise
// their errors. A repair must tell such a map from one whose failures the code has accepted, as in "first success
// wins", where repeating an item could charge twice. That takes the payloads, so it is done here and not in the rules.

// culprits holds the IDs of the maps whose failed items have ended an execution, and the IDs of those items.
type culprits map[string]bool

// culpritsOf returns nil unless the execution has failed.
func (e *Engine) culpritsOf(ctx context.Context, ref Ref) (culprits, error) {
	s, err := e.load(ctx, ref)
	if err != nil || !hasFailed(s.head.Status) {
		return nil, err
	}
	byID := map[string]*durablepb.Operation{"": s.operations[0]}
	children := map[string][]*durablepb.Operation{}
	for _, op := range s.operations[1:] {
		byID[op.Id] = op
		children[op.ParentId] = append(children[op.ParentId], op)
	}
	found := culprits{}
	for _, op := range s.operations {
		siblings := children[op.ParentId]
		if !forks(op) || op.Status != Succeeded || op.Entry < siblings[len(siblings)-1].FirstEntry {
			continue
		}
		err := e.examine(ctx, found, byID[op.ParentId], op, children[op.Id])
		if err != nil && !errors.Is(err, blob.ErrLost) { // then the map stays closed
			return nil, err
		}
	}
	return found, nil
}

// examine adds a finished map and its failed items to found, if it has given up because of them, if none of its
// items has succeeded, or if the context around it has ended with the error of one.
func (e *Engine) examine(ctx context.Context, found culprits, around, fork *durablepb.Operation, items []*durablepb.Operation) error {
	failed := slices.DeleteFunc(slices.Clone(items), func(op *durablepb.Operation) bool { return !hasFailed(op.Status) })
	if len(failed) == 0 {
		return nil
	}
	result, err := e.Payload(ctx, fork.Result)
	if err != nil {
		return err
	}
	raised, err := e.message(ctx, around.Error)
	if err != nil {
		return err
	}
	reported := textsIn(result)
	guilty := gaveUp(result) || len(failed) == len(items)
	for _, op := range failed {
		text, err := e.message(ctx, op.Error)
		if err != nil {
			return err
		}
		passedOn := text != "" && strings.Contains(raised, text)
		guilty = guilty || passedOn
		// A flat map has no context for each item, so the item's code may have caught the error. The map then never saw it.
		found[op.Id] = op.SubType == "MapIteration" || op.SubType == "ParallelBranch" || passedOn || reported[text]
	}
	found[fork.Id] = guilty
	return nil
}

// message returns the message of a stored error, which may be nil.
func (e *Engine) message(ctx context.Context, p *durablepb.Payload) (string, error) {
	why, err := e.Failure(ctx, p)
	if why == nil {
		return "", err
	}
	return why.Message, err
}

// gaveUp reports whether a map's result, or the summary of a large one, says that failures have ended the map.
func gaveUp(result []byte) bool {
	type batch struct{ CompletionReason json.RawMessage }
	var doc struct {
		batch
		Tagged batch `json:"v"` // Python's SDK wraps each value with its type
	}
	_ = json.Unmarshal(result, &doc) // a serializer of the function's own may write anything
	reason := slices.Concat(doc.CompletionReason, doc.Tagged.CompletionReason)
	return bytes.Contains(reason, []byte("FAILURE_TOLERANCE_EXCEEDED")) || bytes.Contains(reason, []byte("CUSTOM_COMPLETION_FAILED"))
}

// textsIn returns the strings in a JSON document, up to its first mistake.
func textsIn(document []byte) map[string]bool {
	texts := map[string]bool{}
	for tokens := json.NewDecoder(bytes.NewReader(document)); ; {
		token, err := tokens.Token()
		if err != nil {
			return texts
		}
		if text, ok := token.(string); ok && text != "" {
			texts[text] = true
		}
	}
}
