package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/internal/outbox"
)

// outboxCommand is `covey outbox`.
func outboxCommand(sess *session) *cobra.Command {
	outboxes := sourceCommands{sess, []string{"outbox"}}
	create := outboxes.createCommand()
	create.Short = "Create an outbox"
	create.Example += " --connection db --tasks resize,welcome"
	migration := &cobra.Command{
		Use: "migration", Short: "Print the SQL that creates an outbox's table",
		Example: `  covey outbox migration | psql "$DATABASE_URL"`, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprint(cmd.OutOrStdout(), outbox.Migration)
			return err
		},
	}
	return group("outbox", "Manage outboxes, which take calls inside PostgreSQL transactions",
		migration, create, outboxes.listCommand(), outboxes.showCommand(), outboxes.deleteCommand())
}
