package command

import "mvdan.cc/sh/v3/syntax"

// A shell drops the status of `echo "$(zcat | wc -l)"`, and of any command that another one follows. So a pipeline
// whose status nothing checks records a failure before its last stage, and that fails the call when the line has ended.

// uncheckedSuffix turns the name in envStages into that of the file for such a pipeline's stages.
const uncheckedSuffix = ".unchecked"

// uncheckedPipelines returns the pipelines whose status the line does not test. In doubt, it leaves one out.
func uncheckedPipelines(file *syntax.File) map[*syntax.Stmt]bool {
	type context struct{ tested, inStage bool }
	unchecked := map[*syntax.Stmt]bool{}
	contexts := map[syntax.Node]context{} // of the nodes that differ from their parents
	stack := []context{{}}
	readsStatus := false
	syntax.Walk(file, func(node syntax.Node) bool {
		if node == nil {
			stack = stack[:len(stack)-1]
			return true
		}
		c, differs := contexts[node]
		if !differs {
			c = stack[len(stack)-1]
		}
		tested := context{true, c.inStage}
		conditions := func(all []*syntax.Stmt) {
			for _, s := range all {
				contexts[s] = tested
			}
		}
		switch node := node.(type) {
		case *syntax.Stmt:
			c.tested = c.tested || node.Negated
			if isPipe(node) {
				unchecked[node] = !c.tested
				c.inStage = true
			}
		case *syntax.BinaryCmd:
			if node.Op == syntax.AndStmt || node.Op == syntax.OrStmt {
				contexts[node.X] = tested
			}
		case *syntax.IfClause:
			conditions(node.Cond)
		case *syntax.WhileClause:
			conditions(node.Cond)
		case *syntax.FuncDecl: // its caller may test it
			c = tested
		case *syntax.CallExpr: // nothing can test a substitution in an argument
			for _, arg := range node.Args {
				contexts[arg] = context{false, c.inStage}
			}
		case *syntax.ParamExp:
			readsStatus = readsStatus || !c.inStage && node.Param != nil && node.Param.Value == "?"
		}
		stack = append(stack, c)
		return true
	})
	if readsStatus {
		return nil
	}
	return unchecked
}
