package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// These annotations of a flag hold the values that the shell offers for it, or the kind of source whose names it offers.
const valuesMark, sourceMark = "covey-values", "covey-source"

// completeFlag offers fixed values to the shell.
func completeFlag(cmd *cobra.Command, name string, values ...string) {
	annotate(cmd.Flag(name), valuesMark, values...)
}

// completeSource offers the names of the sources of a kind, for the flag that is named after that kind.
func completeSource(cmd *cobra.Command, kind string) { annotate(cmd.Flag(kind), sourceMark, kind) }

func annotate(f *pflag.Flag, key string, values ...string) {
	if f.Annotations == nil {
		f.Annotations = map[string][]string{}
	}
	f.Annotations[key] = values
}

// registerFlagCompletions tells cobra how to complete the flags. Cobra keeps that in a global map, and with it
// the whole tree of commands. So only a run that answers the shell calls this, or tests would hold a gigabyte.
func registerFlagCompletions(sess *session, root *cobra.Command) {
	walk(root, func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if complete := completionOf(sess, f); complete != nil {
				_ = cmd.RegisterFlagCompletionFunc(f.Name, complete) // the flag exists
			}
		})
	})
}

// completionOf returns nil if the shell should offer files.
func completionOf(sess *session, f *pflag.Flag) cobra.CompletionFunc {
	set, isSet := f.Value.(*setFlag)
	switch {
	case isSet:
		return set.complete
	case f.Name == "context":
		return sess.contextNames
	case f.Annotations[sourceMark] != nil:
		return sess.sourceNames(f.Annotations[sourceMark]...)
	case f.Annotations[valuesMark] != nil:
		return cobra.FixedCompletions(f.Annotations[valuesMark], cobra.ShellCompDirectiveNoFileComp)
	}
	return nil
}
