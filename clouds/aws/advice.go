package aws

import (
	"regexp"
	"strings"
)

// missingSDK matches how Python and Node.js report that one of AWS's SDKs is missing.
var missingSDK = regexp.MustCompile(`No module named '(boto3|botocore)'|Cannot find (module|package) '(aws-sdk|@aws-sdk/)`)

// sdkAdvice returns a line to append to an error that reports a missing AWS SharedLayer, or "".
func sdkAdvice(text string) string {
	if !strings.Contains(text, "module") && !strings.Contains(text, "package") || !missingSDK.MatchString(text) {
		return ""
	}
	return "\nAWS Lambda provides this package. To provide it to all functions of this cluster, see `covey runtime aws-sdk install --help`."
}
