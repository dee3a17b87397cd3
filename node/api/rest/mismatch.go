package rest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	jsonv2 "github.com/go-json-experiment/json"

	"github.com/covey-dev/covey/node/client/wire"
)

// This file serves clients that are older or newer than the node. See docs/adr/0082-compatibility.md.

// Known returns the fields that the client knows. A handler that replaces stored settings
// passes them to [wire.KeepUnknown].
func (c *Request) Known() wire.Fields { return wire.ParseFields(Header(c.R, wire.HeaderFields)) }

// Unmarshal is [Request.Decode] for JSON that the handler already has.
func (c *Request) Unmarshal(text []byte, out any) error {
	err := jsonv2.Unmarshal(text, out, jsonv2.RejectUnknownMembers(true))
	if unknown, ok := errors.AsType[*jsonv2.SemanticError](err); ok && errors.Is(err, jsonv2.ErrUnknownName) {
		return BadRequest(c.router.lacks("field", strings.TrimPrefix(string(unknown.JSONPointer), "/")))
	}
	if err != nil {
		return BadRequest("invalid request body: " + err.Error())
	}
	return nil
}

// checkQuery refuses a parameter that the route does not declare. Ignoring a filter or a
// condition would do more than the client has asked for.
func (s *Router) checkQuery(rt Route, c *Request) error {
	if c.R.URL.RawQuery == "" || !strings.HasPrefix(rt.Path, "/v1/") {
		return nil
	}
	declared := []string{"consistent"} // the router serves it
	for param := range strings.FieldsSeq(rt.Params) {
		declared = append(declared, param[strings.LastIndex(param, ".")+1:])
	}
	query, err := ParseQuery(c.R)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		if !slices.Contains(declared, name) {
			return BadRequest(s.lacks("query parameter", name))
		}
	}
	return nil
}

// lacks describes a part of a request that this build does not know.
func (s *Router) lacks(kind, name string) string {
	return fmt.Sprintf("unknown %s %.200s: node %s runs build %s; check the spelling, or upgrade the cluster if the client is newer",
		kind, name, s.Node, s.Build)
}
