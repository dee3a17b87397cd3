package cli

import (
	"fmt"
	"os/exec"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/covey-dev/covey/node/client"
)

// consoleCommand is `covey console`.
func consoleCommand(sess *session) *cobra.Command {
	return &cobra.Command{
		Use: "console", Short: "Open the web console",
		Long: `Print a link that signs one browser in with your token, and open it if this is a desktop.
The link works once, within ten minutes.`,
		Example: "  covey console", Args: none,
		RunE: sess.with(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			link, err := c.ConsoleLink(cmd.Context())
			if err != nil {
				return fmt.Errorf("create a sign-in link: %w", err)
			}
			if sess.json() {
				return sess.printJSON(link)
			}
			opener := "open"
			_, desktop := sess.env.LookupEnv("DISPLAY")
			if runtime.GOOS != "darwin" {
				opener = "xdg-open"
			}
			if (desktop || opener == "open") && terminal(sess.env.Stdout) && strings.HasPrefix(link.URL, "http") {
				_ = exec.Command(opener, link.URL).Start() // the link is printed too
			}
			_, err = fmt.Fprintln(sess.env.Stdout, link.URL)
			return err
		}),
	}
}
