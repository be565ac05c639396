"""A stand-in for CoreDNS: A and AAAA records from the real Services and EndpointSlices.

Records and denials are cached for 30 s, as by default in Kubernetes. Each pod name has a cache of its own, as if every
pod ran on another node with a local cache.
"""
import ipaddress
import json
import socket
import struct
import subprocess
import threading
import time

CACHE_SECONDS = 30
# The size of an address, by the type of its record: A and AAAA.
ADDRESS_BYTES = {1: 4, 28: 16}
objects = {}
cache = {}


def watch(path):
    # The API server ends a watch after 30 to 60 minutes. Without a version, the next one waits for its cache and fails.
    command = ['kubectl', 'get', '--raw', path + '?watch=1&resourceVersion=0']
    while True:
        for line in subprocess.Popen(command, stdout=subprocess.PIPE).stdout:
            event = json.loads(line)
            uid = event['object']['metadata'].get('uid')
            if event['type'] == 'DELETED':
                objects.pop(uid, None)
            else:
                objects[uid] = event['object']
        time.sleep(1)


def records():
    for item in list(objects.values()):
        meta = item['metadata']
        zone = f"{meta.get('namespace')}.svc.cluster.local"
        if item['kind'] == 'Service' and item['spec']['clusterIP'] != 'None':
            yield f"{meta['name']}.{zone}", item['spec']['clusterIP']
        for endpoint in item.get('endpoints') or []:
            if endpoint['conditions'].get('ready') and 'hostname' in endpoint:
                service = meta['labels']['kubernetes.io/service-name']
                yield f"{endpoint['hostname']}.{service}.{zone}", endpoint['addresses'][0]


def resolve(name, client):
    known = list(records())
    key = name, next((pod for pod, address in known if address == client), client)
    if key not in cache or time.time() - cache[key][0] >= CACHE_SECONDS:
        cache[key] = time.time(), [address for other, address in known if other == name]
    return cache[key][1]


def respond(query, client):
    at, labels = 12, []
    while query[at]:
        labels.append(query[at + 1:at + 1 + query[at]].decode())
        at += 1 + query[at]
    known = resolve('.'.join(labels).lower(), client)
    kind, = struct.unpack_from('>H', query, at + 1)
    packed = [ipaddress.ip_address(address).packed for address in known]
    addresses = [address for address in packed if len(address) == ADDRESS_BYTES.get(kind)]
    header = query[:2] + struct.pack('>5H', 0x8580 if known else 0x8583, 1, len(addresses), 0, 0)
    found = [struct.pack('>HHHIH', 0xc00c, kind, 1, 5, len(address)) + address for address in addresses]
    return header + query[12:at + 5] + b''.join(found)


for path in '/api/v1/services', '/apis/discovery.k8s.io/v1/endpointslices':
    threading.Thread(target=watch, args=[path], daemon=True).start()
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(('10.244.0.1', 53))
while True:
    query, sender = server.recvfrom(1500)
    server.sendto(respond(query, sender[0]), sender)
