package main

import (
	"fmt"
	"go/ast"
	"go/format"
	"strings"
)

const goHeader = "// Code generated from the routes below node/api by make generate. DO NOT EDIT.\n\n"

// client returns a method for each route that exchanges JSON, unless the client has a
// hand-written one of that name.
func (s *source) client() ([]byte, error) {
	var b strings.Builder
	b.WriteString(goHeader + `package client

import (
	"context"
	"net/url"
	"strconv"

	"github.com/covey-dev/covey/node/client/wire"
)
`)
	for _, rt := range s.routes {
		if !s.byHand[rt.name] && !rt.public && media(rt.in)+media(rt.out) == "" {
			b.WriteString(method(rt))
		}
	}
	return format.Source([]byte(b.String()))
}

func method(rt route) string {
	doc := rt.name + " " + rt.doc
	params := "ctx context.Context"
	in := "nil"
	header := ""
	path := wildcard.ReplaceAllStringFunc(`"`+rt.path+`"`, func(match string) string {
		name := strings.Trim(match, "{.}")
		if name == "version" {
			params += ", version uint64"
			return `"+strconv.FormatUint(version, 10)+"`
		}
		params = strings.TrimSuffix(params, " string") + ", " + name + " string"
		return `"+url.PathEscape(` + name + `)+"`
	})
	if rt.in != nil {
		params = params + ", in wire." + typeName(rt.in)
		in = "in"
	}
	if rt.conditional() {
		doc += "\nIt returns [ErrConflict] if revision is neither 0 nor the current revision."
		params = params + ", revision uint64"
		header = ", ifMatch(revision)..."
	}
	fetch := func(out string) string {
		return fmt.Sprintf("c.fetch(ctx, %q, %s, %s, %s, %t%s)", rt.method, strings.TrimSuffix(path, `+""`), in, out, !rt.once, header)
	}
	results := "error"
	body := "return " + fetch("nil")
	if list, ok := rt.out.(*ast.IndexExpr); ok {
		results = "([]wire." + typeName(list.Index) + ", error)"
		body = "var out wire.List[wire." + typeName(list.Index) + "]\nerr := " + fetch("&out") + "\nreturn out.Items, err"
	} else if rt.out != nil {
		results = "(*wire." + typeName(rt.out) + ", error)"
		body = "var out wire." + typeName(rt.out) + "\nreturn &out, " + fetch("&out")
	}
	return fmt.Sprintf("\n// %s\nfunc (c *Client) %s(%s) %s {\n%s\n}\n", strings.ReplaceAll(doc, "\n", "\n// "), rt.name, params, results, body)
}
