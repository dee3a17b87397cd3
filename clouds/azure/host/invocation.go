package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// invocation is one call of a function.
type invocation struct {
	*Function
	id string
	// trigger is the handler's first argument.
	trigger  data
	metadata map[string]any
	retry    *retryContext
	// values returns what the expressions of the other bindings can name. Most calls do not need that.
	values func() bindingData
}

// run reads the inputs, calls the handler and stores its outputs. It returns the output for HTTP, if there is one.
func (h *host) run(ctx context.Context, in *invocation) (response data, _ error) {
	in.values = sync.OnceValue(in.values)
	call := covey.FromContext(ctx)
	r := &request{
		Function: in.Name, RequestID: call.RequestID, InvocationID: in.id, TraceParent: call.Trace, Retry: in.retry,
		Inputs: []namedData{{in.Trigger().Name, in.trigger}}, Metadata: make(map[string]data, len(in.metadata)),
	}
	for name, value := range in.metadata {
		r.Metadata[name] = dataOf(value)
	}
	for _, b := range in.Bindings {
		if b.Role != Input {
			continue
		}
		value, err := h.read(ctx, in, b)
		if err != nil {
			return response, covey.Errorf("InputFailed", "read the input %s of %s: %v", b.Name, in.Name, err)
		}
		r.Inputs = append(r.Inputs, namedData{b.Name, value})
	}
	outputs, err := h.worker.call(ctx, r)
	if err != nil {
		return response, err
	}
	for _, b := range in.Bindings {
		switch value := outputs[b.Name]; {
		case b.Role != Output:
		case b.Service == HTTP:
			response = value
		case value.content() != nil:
			if err := h.write(ctx, in, b, value); err != nil {
				return response, covey.Errorf("OutputFailed", "store the output %s of %s: %v", b.Name, in.Name, err)
			}
		}
	}
	return response, nil
}

// stores reports whether the function has an output beside its response.
func (f *Function) stores() bool {
	return slices.ContainsFunc(f.Bindings, func(b *Binding) bool { return b.Role == Output && b.Service != HTTP })
}

// resolve returns a copy of a binding with its expressions evaluated.
func (in *invocation) resolve(b *Binding) (resolved Binding, err error) {
	resolved = *b
	for _, template := range []*string{&resolved.Source, &resolved.Key, &resolved.Partition} {
		if *template == "" {
			continue
		}
		was := *template
		if *template, err = in.values().expand(was, in.Name); err != nil {
			return resolved, err
		} else if *template == "" { // it would select all items, instead of one
			return resolved, fmt.Errorf("%s is empty in this call", was)
		}
	}
	if b.Service == Blob && b.Key == "" {
		resolved.Source, resolved.Key = splitBlobPath(resolved.Source)
	}
	// A slash or an @ in a sender's value would lead to another key or another app.
	if !isSourceName(resolved.Source) {
		return resolved, fmt.Errorf("%.100q is not the name of a %s", resolved.Source, b.Kind)
	}
	resolved.Source = sourceName(resolved.Source)
	return resolved, nil
}

// logFailure writes the error of a call that does not fail itself.
func (h *host) logFailure(ctx context.Context, f *Function, err error) {
	text := err.Error()
	if e, ok := errors.AsType[*covey.Error](err); ok && e.Stack != "" {
		text += "\n" + e.Stack
	}
	h.log.ErrorContext(ctx, "the function "+f.Name+" has failed: "+text)
}
