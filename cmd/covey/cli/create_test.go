package cli

import "testing"

func TestCreatingTwiceResetsNothing(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, c := range []struct{ group, name, args, setting string }{
		{"queue", "q", "", "--description "},
		{"stream", "s", "", "--description "},
		{"topic", "t", "", "--description "},
		{"table", "k", "", "--description "},
		{"bucket", "files", "", "--description "},
		{"trigger", "copy", "queue/q --topic t", "--set description="},
		{"connection", "chat", "https://chat.invalid --content-type text/plain", "--body "},
	} {
		create := c.group + " create " + c.name + " " + c.args + " "
		show := c.group + " show " + c.name
		s.want(ExitOK, create+c.setting+"quail", "")
		s.want(ExitConflict, create, "already exists.*--replace")
		s.want(ExitOK, show, "quail")
		s.want(ExitOK, create+c.setting+"heron --replace", "")
		s.want(ExitOK, show, "heron")
	}
}

func TestSecondBackupScheduleKeepsWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	schedule := "backup schedule set " + t.TempDir() // the node must stop before this is removed
	s := newShop(t)
	s.want(ExitOK, schedule+" --every 6h --keep 28 --recipient "+testRecipient, "")
	s.want(ExitOK, schedule+" --every 12h", `every +12h.*\nkeep +28\nrecipients +`+testRecipient)
	s.want(ExitOK, schedule+" --keep 3", `every +12h.*\nkeep +3\n`)
}
