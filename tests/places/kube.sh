#!/bin/bash
# Process 1 of a Kubernetes on one machine; kube.py starts it in new namespaces. It has no route to any other address, keeps its
# state in the working directory, and changes no setting of the machine. It prints "ready", and ends with its standard input.
set -eu
plugins=$1
state=/run/state gateway=10.88.0.1

isolate() {
	# The copies of other tests' FUSE mounts would keep their daemons alive.
	/usr/bin/python3 -IS "${0%/*}/../cluster/workers/detach_fuse.py" --in-private-namespace
	hostname node
	mount -t tmpfs run /run
	mkdir $state && mount --no-canonicalize --bind . $state && cd $state
	mkdir lib log cni stand-ins
	mount --bind lib /var/lib
	mount --bind log /var/log

	# A privileged container gets every device that it finds here.
	mkdir /run/dev && mount -t tmpfs -o mode=755 dev /run/dev
	cp -a /dev/{null,zero,full,random,urandom,tty,fuse} /run/dev
	mkdir /run/dev/{pts,shm}
	ln -s null /run/dev/kmsg && ln -s pts/ptmx /run/dev/ptmx && ln -s /proc/self/fd /run/dev/fd
	mount --move /run/dev /dev
	mount -t devpts -o newinstance,ptmxmode=666 pts /dev/pts
	mount -t tmpfs shm /dev/shm

	umount -l /sys && mount -t sysfs sys /sys && mount -t cgroup2 none /sys/fs/cgroup
	mkdir /sys/fs/cgroup/init && echo 1 >/sys/fs/cgroup/init/cgroup.procs

	# The kubelet wants these machine-wide values. It gets stand-ins, and protectKernelDefaults keeps it from writing any.
	for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
		kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
		file=stand-ins/$(basename "${pair%=*}")
		echo "${pair#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${pair%=*}"
	done
	: >stand-ins/resolv.conf && mount --bind stand-ins/resolv.conf /etc/resolv.conf
	mount --make-rshared / # these peer groups are new, and do not reach the machine's

	ip link set lo up
	ip link add cni0 address 02:00:00:00:00:01 type bridge
	ip address add $gateway/24 dev cni0
	ip link set cni0 up
	ip route add 10.96.0.0/24 dev cni0
}

configure() {
	cat >cni/10-pods.conflist <<-END
		{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "ipam": {"type": "host-local",
		 "subnet": "10.88.0.0/24", "rangeStart": "10.88.0.10", "routes": [{"dst": "10.96.0.0/24", "gw": "$gateway"}]}}]}
	END
	cat >containerd.toml <<-END
		version = 2
		disabled_plugins = ["io.containerd.internal.v1.opt"]
		[plugins."io.containerd.grpc.v1.cri"]
		sandbox_image = "localhost/pause:1"
		disable_cgroup = true
		disable_apparmor = true
		restrict_oom_score_adj = true
		cni = {bin_dir = "$plugins", conf_dir = "$state/cni"}
	END
	cat >kubelet.yaml <<-END
		apiVersion: kubelet.config.k8s.io/v1beta1
		kind: KubeletConfiguration
		authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
		authorization: {mode: AlwaysAllow}
		cgroupDriver: cgroupfs
		cgroupsPerQOS: false
		enforceNodeAllocatable: []
		protectKernelDefaults: true
		oomScoreAdj: 0
		makeIPTablesUtilChains: false
		failSwapOn: false
		imageGCHighThresholdPercent: 100
		evictionHard: {nodefs.available: "0%", imagefs.available: "0%"}
		runtimeRequestTimeout: 10m
		volumePluginDir: $state/plugins
		clusterDNS: [$gateway]
		clusterDomain: cluster.local
		resolvConf: ""
	END
	cat >kubeconfig <<-END
		apiVersion: v1
		kind: Config
		current-context: test
		contexts: [{name: test, context: {cluster: test, user: test}}]
		clusters: [{name: test, cluster: {server: "https://$gateway:6443", certificate-authority: $state/certs/apiserver.crt}}]
		users: [{name: test, user: {token: test}}]
	END
	chmod 600 kubeconfig
	cat >Corefile <<-END
		.:53 {
		bind $gateway
		kubernetes cluster.local {
		kubeconfig $KUBECONFIG
		ttl 30
		}
		cache 30
		}
	END
	openssl genrsa -out accounts.key 2048
	echo 'test,admin,admin,system:masters' >tokens.csv
}

start() {
	"$@" >"$1.log" 2>&1 &
}

isolate >&2
configure >&2
start containerd -c containerd.toml
start etcd --data-dir=/run/etcd
start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --token-auth-file=tokens.csv --allow-privileged \
	--authorization-mode=RBAC --bind-address=$gateway --advertise-address=$gateway --service-cluster-ip-range=10.96.0.0/24 \
	--kubelet-preferred-address-types=InternalIP --service-account-issuer=test --service-account-key-file=accounts.key \
	--service-account-signing-key-file=accounts.key
until kubectl get --raw /readyz >/dev/null 2>&1; do
	kill -0 $! || { tail kube-apiserver.log >&2; exit 1; }
	sleep 2
done
start kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --node-monitor-grace-period=10m \
	--flex-volume-plugin-dir=$state/plugins --service-account-private-key-file=accounts.key --root-ca-file=certs/apiserver.crt
start kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
start kubelet --config=kubelet.yaml --kubeconfig=kubeconfig --node-ip=$gateway
# The zeros keep it from changing the kernel's connection tracking.
start kube-proxy --kubeconfig=kubeconfig --proxy-mode=iptables --iptables-localhost-nodeports=false --oom-score-adj=0 \
	--conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
start coredns -conf Corefile
echo ready
cat
