// Code generated from the table in internal/runtimeinfo by make generate. DO NOT EDIT.

package runtimes

import (
	"github.com/covey-dev/covey/plugins/runtime/nodejs"
	"github.com/covey-dev/covey/plugins/runtime/python"
)

// interpreters says how to find and start each runtime that has a language.
func interpreters() []Source {
	return []Source{
		{Name: "python", Host: python.Host()},
		{Name: "nodejs", Host: nodejs.Host()},
	}
}
