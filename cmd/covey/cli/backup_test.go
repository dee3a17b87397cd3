package cli

import (
	"os"
	"testing"
)

const testRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

func (s shop) sealSomething() {
	s.t.Helper()
	s.must(os.WriteFile(s.dir+"/key", []byte("the only copy"), 0o600))
	s.want(ExitOK, "secret set KEY --from-file "+s.dir+"/key", "")
}

func TestABackupWithoutItsSecretsIsWrittenButNotGood(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.want(ExitOK, "backup create "+s.dir+"/unsealed", "")
	s.sealSomething()
	s.want(ExitFailure, "backup create "+s.dir+"/default", "(?s)wrote.*secret shop/KEY.*--recipient")
	s.want(ExitOK, "backup verify "+s.dir+"/unsealed", "")
	s.want(ExitFailure, "backup verify "+s.dir+"/default", "cannot restore its secrets.*--recipient")
	s.want(ExitOK, "backup verify --without-secrets "+s.dir+"/default", "a restore loses 1")
	s.want(ExitOK, "status", "backup.*/unsealed")
	s.want(ExitOK, "backup create --without-secrets "+s.dir+"/chosen", "")
	s.want(ExitOK, "status", "backup.*/chosen")
	s.want(ExitOK, "backup verify "+s.dir+"/chosen", "a restore loses 1")
	s.want(ExitOK, "backup create --recipient "+testRecipient+" "+s.dir+"/whole", "")
	s.want(ExitOK, "status", "backup.*/whole")
}

func TestScheduledBackupsWithoutTheirSecretsAreNotGood(t *testing.T) {
	t.Parallel()
	schedule := "backup schedule set " + t.TempDir() // the node must stop before this is removed
	s := newShop(t)
	s.sealSomething()
	s.want(ExitFailure, schedule, "the schedule runs.*--recipient")
	s.await("backup list", `covey-.*\.tar`)
	s.want(ExitOK, "status", "(?s)backup +none")
	s.want(ExitOK, "status", "scheduled backups are not good")
	s.want(ExitOK, schedule+" --without-secrets", "")
	s.await("status", `backup.*covey-.*\.tar`)
	s.want(ExitOK, schedule+" --keep 3", "") // the choice stays
}
