package wasm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/runtime/stdio"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
	"github.com/covey-dev/covey/plugins/sdk/go/runtimesdk"
)

// hostModule is the import module of the host functions. See the package comment.
const hostModule = "covey"

// Reply kinds of invoke, ask and http.
const (
	replyOutput     = 0
	replyError      = 1
	replyNotStarted = 2
)

// levels maps log level numbers to names.
var levels = [...]string{"trace", "debug", "info", "warn", "error"}

// function defines a host function.
type function struct {
	name    string
	params  int
	results []api.ValueType
	run     func(c *call, m api.Module, stack []uint64)
}

// exportHost instantiates the "covey" module.
func exportHost(ctx context.Context, r wazero.Runtime) error {
	functions := []function{
		{"fail", 4, nil, func(c *call, m api.Module, stack []uint64) {
			c.failure = &covey.Error{Type: text(m, stack[0], stack[1]), Message: text(m, stack[2], stack[3])}
		}},
		{"retry_after", 1, nil, func(c *call, _ api.Module, stack []uint64) {
			c.retryAfter = time.Duration(int32(stack[0])) * time.Millisecond
		}},
		{"log", 3, nil, func(c *call, m api.Module, stack []uint64) {
			level := levels[min(uint64(uint32(stack[0])), uint64(len(levels)-1))]
			c.host.log.Entry(c.requestID, level, text(m, stack[1], stack[2]))
		}},
		{"invoke", 4, []api.ValueType{api.ValueTypeI64}, func(c *call, m api.Module, stack []uint64) {
			stack[0] = c.invoke(text(m, stack[0], stack[1]), []byte(text(m, stack[2], stack[3])))
		}},
		{"ask", 4, []api.ValueType{api.ValueTypeI64}, func(c *call, m api.Module, stack []uint64) {
			stack[0] = c.ask([]byte(text(m, stack[0], stack[1])), []byte(text(m, stack[2], stack[3])))
		}},
		{"http", 4, []api.ValueType{api.ValueTypeI64}, func(c *call, m api.Module, stack []uint64) {
			stack[0] = c.storeReply(c.http([]byte(text(m, stack[0], stack[1])), []byte(text(m, stack[2], stack[3]))))
		}},
		{"result", 1, nil, func(c *call, m api.Module, stack []uint64) {
			if !m.Memory().Write(uint32(stack[0]), c.reply) {
				panic(errors.New("covey.result: address is out of bounds"))
			}
		}},
		{"set_content_type", 2, nil, func(c *call, m api.Module, stack []uint64) {
			covey.SetContentType(c.ctx, text(m, stack[0], stack[1]))
		}},
		{"set_status", 1, nil, func(c *call, _ api.Module, stack []uint64) {
			covey.SetStatus(c.ctx, int(uint32(stack[0])))
		}},
		{"set_attribute", 4, nil, func(c *call, m api.Module, stack []uint64) {
			covey.SetAttribute(c.ctx, text(m, stack[0], stack[1]), text(m, stack[2], stack[3]))
		}},
		{"cancelled", 0, []api.ValueType{api.ValueTypeI32}, func(c *call, _ api.Module, stack []uint64) {
			stack[0] = 0
			if c.ctx.Err() != nil || runtimesdk.Disconnected(c.ctx) {
				stack[0] = 1
			}
		}},
	}
	builder := r.NewHostModuleBuilder(hostModule)
	for _, f := range functions {
		params := slices.Repeat([]api.ValueType{api.ValueTypeI32}, f.params)
		builder.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
			c, _ := ctx.Value(callKey{}).(*call)
			f.run(c, m, stack)
		}), params, f.results).Export(f.name)
	}
	_, err := builder.Instantiate(ctx)
	return err
}

// text copies a string from the module's memory. An invalid address traps.
func text(m api.Module, address, size uint64) string {
	b, ok := m.Memory().Read(uint32(address), uint32(size))
	if !ok {
		panic(fmt.Errorf("%d bytes at %d are out of bounds", uint32(size), uint32(address)))
	}
	return string(b)
}

// invoke calls another function and stores the reply for the module to fetch.
func (c *call) invoke(name string, payload []byte) uint64 {
	return c.storeReply(runtimesdk.Invoke(c.ctx, name, payload))
}

// ask makes an arbitrary host call.
func (c *call) ask(head, payload []byte) uint64 {
	var q struct {
		Op          string            `json:"op"`
		Target      string            `json:"target"`
		ContentType string            `json:"contentType"`
		Attributes  map[string]string `json:"attributes"`
		TimeoutMS   int64             `json:"timeoutMs"`
	}
	if err := json.Unmarshal(head, &q); err != nil {
		return c.storeReply(nil, covey.Errorf(frame.ErrorInvalid, "invalid request (see plugins/runtime/wasm): %v", err))
	}
	request := &frame.HostRequest{Op: q.Op, Target: q.Target, ContentType: q.ContentType}
	for name, value := range q.Attributes {
		request.Attributes = append(request.Attributes, frame.Attribute{Name: name, Value: value})
	}
	ctx := c.ctx
	if q.TimeoutMS > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(q.TimeoutMS)*time.Millisecond)
		defer cancel()
	}
	output, result, err := runtimesdk.HostCall(ctx, request, payload)
	if err != nil {
		return c.storeReply(nil, err)
	}
	header := struct {
		ContentType string            `json:"contentType"`
		Attributes  map[string]string `json:"attributes"`
	}{result.ContentType, map[string]string{}}
	for _, a := range result.Attributes {
		header.Attributes[a.Name] = a.Value
	}
	line, err := json.Marshal(header)
	return c.storeReply(append(append(line, '\n'), output...), err)
}

// storeReply saves a reply for covey.result and returns its kind and length.
func (c *call) storeReply(output []byte, err error) uint64 {
	if err == nil {
		c.reply = output
		return replyOutput<<32 | uint64(uint32(len(output)))
	}
	kind := uint64(replyError)
	if errors.Is(err, covey.ErrNotStarted) {
		kind = replyNotStarted
	}
	c.reply = stdio.Encode(err)
	return kind<<32 | uint64(uint32(len(c.reply)))
}
