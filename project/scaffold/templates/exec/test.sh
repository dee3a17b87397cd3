# sh test.sh
set -eu
cd "$(dirname "$0")"
response=$(echo "one two three" | ./count)
if [ "$response" != '{"words":3}' ]; then
	echo "got $response"
	exit 1
fi
if ./count </dev/null 2>/dev/null; then
	echo "an empty event was accepted"
	exit 1
fi
echo "passed"
