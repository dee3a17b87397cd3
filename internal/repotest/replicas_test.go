package repotest

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// replicaRoots lists the functions that must give the same result in every build.
var replicaRoots = []string{
	"cluster/state.Apply", "cluster/state.Restore", "cluster/state.ForNewCluster", "cluster/state.WithSealed", "cluster/state.Resolve",
	"events/store.entry", "events/store.Decode",
}

// leaderOnly lists what those must not reach, besides numbers.
var leaderOnly = []string{"cluster/state.problems", "cluster/state.Admit", "events/store.Admit"}

// formatNumbers lists the numeric constants that they may reach, and why none is a limit.
var formatNumbers = map[string]string{
	"cluster/state.hour":            "a unit",
	"cluster/state.day":             "a unit",
	"cluster/state.messageBytes":    "the unit of quotas",
	"cluster/state.elementBytes":    "the unit of quotas",
	"cluster/state.patternGrowth":   "the unit of quotas",
	"cluster/state.FingerprintSize": "the format of sealed values",
	"cluster/state.snapshotFormat":  "the format of snapshots",
	"cluster/state.maxRecordBytes":  "the format of snapshots",
	"cluster/state.keyBuffer":       "the size of a buffer",
	"cluster/state.maxLen":          "the wording of a message",
	"cluster/state.maxMessage":      "the wording of a message",
	"events/store.expiresGroup":     "the format of the file",
	"events/store.entryFormat":      "the format of entries",
	"events/store.sealSize":         "the format of the file",
	"events/store.expiresItem":      "the format of the file",
	"events/store.expiresDedup":     "the format of the file",
	"events/store.tombstoneOwner":   "the format of the file",
	"events/store.txnOwner":         "the format of the file",
	"events/store.maxDurationMs":    "it prevents an overflow",
	"events/store.wallSlackMs":      "the meaning of a subscription's time",
	"events/store.maxRefusalValue":  "it changes only the response",
}

// references maps each function and package-level value to what its declaration uses.
type references map[types.Object][]types.Object

func (g references) add(files []*ast.File, info *types.Info) {
	declare := func(name *ast.Ident, decl ast.Node) {
		from := info.Defs[name]
		for n := range ast.Preorder(decl) {
			id, _ := n.(*ast.Ident)
			to := info.Uses[id]
			if f, ok := to.(*types.Func); ok {
				to = f.Origin()
			}
			if to != nil && to.Pkg() != nil && within(to.Pkg().Path(), module) {
				g[from] = append(g[from], to)
			}
		}
	}
	for _, file := range files {
		if ast.IsGenerated(file) {
			continue
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				declare(n.Name, n)
				return false
			case *ast.ValueSpec:
				for _, name := range n.Names {
					declare(name, n)
				}
			}
			return true
		})
	}
}

func shortName(o types.Object) string {
	return strings.TrimPrefix(o.Pkg().Path(), module+"/") + "." + o.Name()
}

// checkReplicas keeps the limits of this build out of both state machines. It cannot see a bare number.
func (g references) checkReplicas(t *testing.T) {
	named := map[string][]types.Object{}
	for o := range g {
		named[shortName(o)] = append(named[shortName(o)], o)
	}
	seen := map[types.Object]bool{}
	var visit func(objects []types.Object, path string)
	visit = func(objects []types.Object, path string) {
		for _, o := range objects {
			if seen[o] {
				continue
			}
			seen[o] = true
			name, path := shortName(o), path+" > "+o.Name()
			switch {
			case slices.Contains(leaderOnly, name), isNumber(o) && formatNumbers[name] == "":
				t.Errorf("replicas use %s (%s): check it in Admit, or send it in the entry's bounds", name, path)
			case isInterfaceMethod(o):
				visit(named[name], path)
			default:
				visit(g[o], path)
			}
		}
	}
	for _, root := range replicaRoots {
		if named[root] == nil {
			t.Errorf("%s no longer exists", root)
		}
		visit(named[root], root)
	}
}

// isNumber reports whether o is a numeric constant or package-level variable, other than an enum's value.
func isNumber(o types.Object) bool {
	_, isConstant := o.(*types.Const)
	basic, ok := o.Type().(*types.Basic)
	numeric := ok && basic.Info()&types.IsNumeric != 0 || o.Type().String() == "time.Duration"
	return numeric && (isConstant || o.Parent() == o.Pkg().Scope())
}

func isInterfaceMethod(o types.Object) bool {
	f, ok := o.(*types.Func)
	return ok && f.Signature().Recv() != nil && types.IsInterface(f.Signature().Recv().Type())
}
