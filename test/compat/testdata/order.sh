#!/bin/sh
# A durable function that records a step, and then waits for a day and for a callback.
# It is a script so that the frozen data stays small, and runs on any processor.
event=$(cat)
case $event in
*'"STEP"'*)
	case $event in
	*reserved*approved*) echo '{"Status":"SUCCEEDED","Result":"\"shipped\""}' ;;
	*) echo '{"Status":"PENDING"}' ;;
	esac
	exit
	;;
esac

# Only a freeze gets here, so only it needs curl and openssl. Older versions of curl cannot sign this path.
field() { echo "$event" | sed 's/.*"'"$1"'":"\([^"]*\)".*/\1/'; }
sum() { openssl dgst -sha256 -r "$@" | cut -d' ' -f1; }
path=/2025-12-01/durable-executions/$(field DurableExecutionArn | sed 's,/,%2F,g; s,:,%3A,g')/checkpoint
body='{"CheckpointToken": "'$(field CheckpointToken)'", "Updates": [
	{"Id": "1", "Type": "STEP", "Action": "SUCCEED", "Payload": "reserved"},
	{"Id": "2", "Type": "WAIT", "Action": "START", "WaitOptions": {"WaitSeconds": 86400}},
	{"Id": "3", "Type": "CALLBACK", "Action": "START"}]}'
scope=${NOW%T*}/$AWS_REGION/lambda/aws4_request
request=$(printf 'POST\n%s\n\nhost:%s\nx-amz-date:%s\n\nhost;x-amz-date\n%s' \
	"$(echo "$path" | sed s/%/%25/g)" "${AWS_ENDPOINT_URL#*//}" "$NOW" "$(printf %s "$body" | sum)" | sum)
key=key:AWS4$AWS_SECRET_ACCESS_KEY
for part in $(echo "$scope" | tr / ' ') "AWS4-HMAC-SHA256\n$NOW\n$scope\n$request"; do
	key=hexkey:$(printf %b "$part" | sum -mac HMAC -macopt "$key")
done
curl -sS --fail-with-body "$AWS_ENDPOINT_URL$path" -d "$body" -H "X-Amz-Date: $NOW" \
	-H "Authorization: AWS4-HMAC-SHA256 Credential=$AWS_ACCESS_KEY_ID/$scope, SignedHeaders=host;x-amz-date, Signature=${key#*:}" >&2 || exit
echo '{"Status":"PENDING"}'
