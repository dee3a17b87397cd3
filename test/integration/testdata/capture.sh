# Gives each machine of reader.sh its own network namespace, and records their traffic.
ip link add switch up type bridge
ip address add 10.99.0.254/24 dev switch
background tcpdump -i switch -Z root -B 32768 -U -w "$SCRATCH/capture"
tcpdump=$! tcpdump_log=$log
printed 'listening on'

mkdir "$SCRATCH/bin"
for program in covey curl aws; do
	printf '#!/bin/sh\nexec nsenter --net="$NETWORK" %s "$@"\n' "$(command -v $program)" >"$SCRATCH/bin/$program"
	chmod +x "$SCRATCH/bin/$program"
done
PATH=$SCRATCH/bin:$PATH

networks=()
for n in 1 2 3 4; do
	background unshare --net sh -c 'echo created; exec sleep infinity'
	networks[n]=/proc/$!/ns/net
	printed created
	ip link add port$n up master switch type veth peer name eth0 netns $!
	nsenter --net="${networks[n]}" sh -ec "ip link set lo up; ip link set eth0 up; ip address add 10.99.0.$n/24 dev eth0"
done

stop_everything=$(declare -f stop)
stop() { :; } # the README's first step would end the capture
trap 'tail -n 10 "$SCRATCH"/*.log | cut -c -300 >&9; eval "$stop_everything"; stop' EXIT

# Unlike in reader.sh, nodes use their default addresses.
machine() {
	export NETWORK=${networks[$1]} COVEY_NAME=node-$1 COVEY_DATA_DIR=$SCRATCH/node-$1
	subnet=10.99.0
}

# other_clients uses curl and AWS's clients from the last machine, as the guides describe.
other_clients() {
	local api=10.99.0.3:7070
	retry run 'covey invoke hello -d "{\"name\":\"private\"}"' 'Hello, private!'
	covey cluster ca >ca.pem
	retry run 'curl -sS --cacert ca.pem -H "Authorization: Bearer $TOKEN" -d "{\"name\":\"curl\"}" https://$api/v1/functions/hello/invocations' 'Hello, curl!'

	machine 1
	eval "$(covey token create --kind aws-key --scope deploy)"
	control=$(covey token create --scope read)
	run 'covey function list --addr $api' hello # with admin.token
	laptop
	retry run 'AWS_CA_BUNDLE=ca.pem aws --endpoint-url https://$api --region any s3 mb s3://photos' photos
	run '! aws --endpoint-url http://$api --region any s3 ls' AWS_CA_BUNDLE

	mkdir share
	cat >share/main.py <<-'END'
		import os, sys
		sys.path.append("/usr/lib/python3/dist-packages")
		import boto3
		def handler(event, context):
		  s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT_URL"])
		  s3.put_object(Bucket="photos", Key="a", Body=b"a quail")
		  return s3.generate_presigned_url("get_object", {"Bucket": "photos", "Key": "a"})
	END
	covey deploy share ./share --runtime python --timeout 2m --no-check
	retry run 'curl -sS "$(covey invoke share -d {})"' 'a quail'
}

# check_capture first leaks a token on purpose. Once the capture has that one, it is complete,
# and it is known to reveal tokens.
check_capture() {
	run 'curl -sS -H "Authorization: Bearer $control" http://10.99.0.2:7070/v1/apps' tls_required
	retry grep -qaF "$control" "$SCRATCH/capture"
	kill $tcpdump
	wait $tcpdump
	grep '^0 packets dropped by kernel' "$tcpdump_log"
	local join=${JOIN_TOKEN%@*} secret
	for secret in "${TOKEN%_*}" "${join##*.}" "$AWS_SECRET_ACCESS_KEY" 'Hello, private' $(cut -d _ -f 2 "$SCRATCH"/node-*/*.token); do
		if grep -qaF -e "$secret" "$SCRATCH/capture"; then
			echo "the capture contains $secret"
			return 1
		fi
	done
}
