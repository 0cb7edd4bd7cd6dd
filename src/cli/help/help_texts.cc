#include "cli/help/help_texts.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

// tests/cli/help_test.py checks that every command has an example, and that the examples use real flags.
constexpr Example kExamples[] = {
    {"", "Start a throw-away cluster of three servers", "conclave dev"},
    {"", "Run a job on one machine at a time", "conclave lock backup -- ./backup.sh"},
    {"", "See who holds which lock", "conclave locks"},
    {"", "Read about a command", "conclave help queue work"},

    {"dev", "Run three servers until Ctrl-C", "conclave dev"},
    {"dev", "Run tests against a cluster of their own", "conclave dev --free-ports -- make test"},
    {"dev", "Keep the data for the next run", "conclave dev --dir ./cluster"},
    {"dev kill", "Crash the leader, and see another server take over", "conclave dev kill leader && conclave status"},
    {"dev pause", "Freeze a server, as a stalled machine would", "conclave dev pause n2"},
    {"dev resume", "Bring one server back", "conclave dev resume n2"},
    {"dev resume", "Bring all servers back", "conclave dev resume"},
    {"start", "Run a cluster of one server", "conclave start"},
    {"start", "Run the first of three servers on this machine",
     "conclave start --name n1 --data n1 --join n1=127.0.0.1:2380,n2=127.0.0.1:2480,n3=127.0.0.1:2580"},
    {"config show", "See each setting and where it comes from", "conclave config show --config conclave.toml"},
    {"init", "Create the cluster once all its servers run", "conclave init --endpoints 127.0.0.1:2379"},
    {"cert init", "Create a CA", "conclave cert init --dir tls"},
    {"cert issue", "Issue the certificate that a server shows to clients",
     "conclave cert issue n1 --host n1.example.org --dir tls"},
    {"cert issue", "Issue the certificate that it shows to other servers", "conclave cert issue n1 --peer --dir tls"},
    {"import", "Copy an etcd that no client writes to", "conclave import --from etcd1:2379"},
    {"import", "Copy an etcd that is in use, and follow it until the switch",
     "conclave import --from https://etcd1:2379 --from-cacert ca.pem --from-user root --follow"},
    {"import prepare", "Create a server's data directory before its first start",
     "conclave import prepare --name n1 --data n1 --join n1=10.0.0.1:2380,n2=10.0.0.2:2380,n3=10.0.0.3:2380"},

    {"lock", "Wait for the lock, run a command, and release the lock", "conclave lock backup -- ./backup.sh"},
    {"lock", "Run an hourly cron job once, however many machines have it",
     "conclave lock report --once-per 1h -- ./report.sh"},
    {"lock", "Let three machines upgrade at a time", "conclave lock upgrade --at-once 3 -- ./upgrade.sh"},
    {"elect", "Run a service on one machine, while the others stand by",
     "conclave elect scheduler --restart -- ./scheduler"},
    {"elect", "Publish the leader's address, and prefer this machine",
     "conclave elect api --value 10.0.0.1:8080 --priority 10 -- ./serve"},
    {"group join", "Stay in a group while a server runs", "conclave group join web w1 --value 10.0.0.1:80 -- ./serve"},
    {"group leave", "Remove a member", "conclave group leave web w1"},
    {"group view", "List the members", "conclave group view web"},
    {"group watch", "Print each change as a line of JSON", "conclave group watch web -o json"},
    {"group wait", "Wait for three members", "conclave group wait web --members 3 --wait 1m"},
    {"pool create", "Create a pool of 16 shards, named 00 to 15", "conclave pool create shards --shards 16"},
    {"pool set", "Give a lost worker half a minute to come back", "conclave pool set shards --rejoin 30s"},
    {"pool set", "Spare cold caches when a worker joins", "conclave pool set shards --moves-per-minute 6"},
    {"pool weigh", "Count item 07 as twenty ordinary ones", "conclave pool weigh shards 07=20"},
    {"pool serve", "Run a process for each shard of this worker",
     "conclave pool serve shards -- sh -c 'exec ./index \"$CONCLAVE_ITEM\"'"},
    {"pool serve", "Get the same shards back after a restart",
     "conclave pool serve shards --name w1 --keep 1m -- ./index"},
    {"pool status", "See the workers, and why items have no owner", "conclave pool status shards"},
    {"pool move", "Give item 07 to the worker w2", "conclave pool move shards 07 w2"},
    {"pool retry", "Release all items that are held back", "conclave pool retry shards --all"},
    {"pool drain", "Take all items from a worker before maintenance", "conclave pool drain shards w1"},
    {"pool delete", "Delete a pool", "conclave pool delete shards"},
    {"queue put", "Add a task", "conclave queue put emails ada@example.org"},
    {"queue put", "Add it unless it exists, or was done in the last day",
     "conclave queue put emails ada --task welcome-ada --unique-for 24h"},
    {"queue put", "Run a task and print its result", "conclave queue put emails ada@example.org --wait"},
    {"queue put", "Run a task when another has finished", "conclave queue put reports done --after emails/welcome-ada"},
    {"queue put-all", "Put a task for each line, and one that runs after them all",
     "conclave queue put-all emails addresses.txt --then reports"},
    {"queue awaited", "Print the results of the tasks that a task has awaited", "conclave queue awaited reports march"},
    {"queue result", "Wait for the result of a task", "conclave queue result emails welcome-ada --wait"},
    {"queue work", "Process four tasks at a time",
     "conclave queue work emails --capacity 4 -- sh -c './send \"$CONCLAVE_VALUE\"'"},
    {"queue work", "Give up after exit code 65, and wait an hour after 75",
     "conclave queue work emails --no-retry 65 --retry-after 75=1h -- ./send"},
    {"queue take", "Take one task for five minutes", "conclave queue take emails --for 5m"},
    {"queue done", "Finish a task that was taken", "conclave queue done \"$ticket\""},
    {"queue postpone", "Look at a task again in ten minutes", "conclave queue postpone \"$ticket\" --by 10m"},
    {"queue failed", "Retry a task later", "conclave queue failed \"$ticket\" --error 'mailbox full'"},
    {"queue status", "Count the tasks", "conclave queue status emails"},
    {"queue show", "See why a task has failed", "conclave queue show emails welcome-ada"},
    {"queue create", "Run each customer's tasks in order, and try each five times",
     "conclave queue create emails --running-per-key-max 1 --attempts 5"},
    {"queue set", "Start at most 50 tasks a second", "conclave queue set emails --starts-per-second 50"},
    {"queue pause", "Start no more tasks", "conclave queue pause emails"},
    {"queue resume", "Start tasks again", "conclave queue resume emails"},
    {"queue retry", "Retry all failed and dead tasks now", "conclave queue retry emails --all"},
    {"queue cancel", "Delete a task, even if it runs", "conclave queue cancel emails welcome-ada"},
    {"queue purge", "Delete the backlog", "conclave queue purge emails"},
    {"queue purge", "Delete the dead tasks", "conclave queue purge emails --dead"},
    {"queue delete", "Delete a queue", "conclave queue delete emails"},
    {"schedule create", "Put a task at 09:00 on weekdays in New York",
     "conclave schedule create report '0 9 * * mon-fri' --time-zone America/New_York --queue jobs --value report"},
    {"schedule create", "Put a task every 90 seconds", "conclave schedule create poll '@every 90s' --queue jobs"},
    {"schedule set", "Run an hour later from now on", "conclave schedule set report '0 10 * * mon-fri'"},
    {"schedule set", "Skip a run that would be over an hour late", "conclave schedule set report --late-max 1h"},
    {"schedule pause", "Put no more tasks", "conclave schedule pause report"},
    {"schedule resume", "Put tasks again", "conclave schedule resume report"},
    {"schedule run", "Put a task now", "conclave schedule run report"},
    {"schedule reset", "Go on after all clocks were ahead", "conclave schedule reset report"},
    {"schedule delete", "Delete a schedule", "conclave schedule delete report"},
    {"kv put", "Write a value", "conclave kv put greeting hello"},
    {"kv put", "Write the content of a file", "conclave kv put config/app - < app.json"},
    {"kv get", "Print a value", "conclave kv get greeting"},
    {"kv get", "Show all keys below config/ with their values", "conclave kv get config/ --prefix -o table"},
    {"kv ls", "List the keys below config/", "conclave kv ls config/"},
    {"kv del", "Delete a key", "conclave kv del greeting"},
    {"kv del", "Delete the keys below config/", "conclave kv del config/ --prefix"},
    {"kv restore", "Bring back the keys below config/ that are missing", "conclave kv restore backup.snap config/"},
    {"kv restore", "Also undo the changes to their values", "conclave kv restore backup.snap config/ --overwrite"},
    {"kv restore", "Bring back the tasks of a queue, and pause it", "conclave kv restore backup.snap emails/ --tasks"},
    {"kv watch", "Print each change below config/", "conclave kv watch config/ --prefix"},
    {"kv usage", "See which prefixes use the quota", "conclave kv usage"},
    {"kv usage", "Look closer at one of them", "conclave kv usage config/"},
    {"kv txn", "Change a value only if nobody else has", "conclave kv txn --if-value color=red --put color=green"},
    {"kv txn", "Create two keys together, unless the first exists",
     "conclave kv txn --if-missing users/ada --put users/ada=1 --put ids/1=ada"},

    {"locks", "List the locks that are held", "conclave locks"},
    {"locks", "Watch the holder and the waiters of one lock", "conclave locks backup --watch"},
    {"locks", "Look at a lock that is named like a subcommand", "conclave locks -- break"},
    {"locks break", "Take a lock from a holder that hangs", "conclave locks break backup --reason 'stuck since noon'"},
    {"locks ask", "Ask the holder to finish", "conclave locks ask backup --reason 'the deployment is waiting'"},
    {"elections", "List the elections and their leaders", "conclave elections"},
    {"elections", "Print the value that a leader has published", "conclave elections api -o value"},
    {"elections transfer", "Make a candidate the leader", "conclave elections transfer api --to 5f3a9c0e12b4d678"},
    {"groups", "List the groups", "conclave groups"},
    {"groups", "List the members of one group", "conclave groups web"},
    {"pools", "List the pools", "conclave pools"},
    {"pools", "Watch the workers and items of one pool", "conclave pools shards --watch"},
    {"queues", "List the queues", "conclave queues"},
    {"queues", "List 20 tasks of one queue", "conclave queues emails --limit 20"},
    {"schedules", "See the last and next runs", "conclave schedules"},
    {"schedules", "See why runs were skipped", "conclave schedules report"},
    {"sessions", "List the sessions", "conclave sessions"},
    {"sessions", "See what one session holds and waits for", "conclave sessions 5f3a9c0e12b4d678"},
    {"sessions kill", "End a session, once its client has stopped", "conclave sessions kill 5f3a9c0e12b4d678"},
    {"sessions kill", "End all sessions of one user", "conclave sessions kill --of checkout"},
    {"namespaces", "See what each team uses", "conclave namespaces"},
    {"members", "List the cluster's servers", "conclave members"},

    {"status", "See whether the cluster is healthy", "conclave status"},
    {"status", "Watch the cluster during maintenance", "conclave status --watch"},
    {"doctor", "Find problems, and the commands that fix them", "conclave doctor"},
    {"history", "See who held a lock at three in the morning", "conclave history billing/run --at 03:00"},
    {"history", "See the attempts of a task", "conclave history emails/welcome-ada"},
    {"history", "See why the leader has changed", "conclave history --kind cluster --since 2h"},
    {"history", "Feed a log pipeline", "conclave history --follow -o json"},
    {"top", "Watch servers, contended locks, pools and queues", "conclave top"},
    {"debug bundle", "Collect what a bug report needs", "conclave debug bundle report.tar.gz"},
    {"member ls", "List the members", "conclave member ls"},
    {"member status", "See which members are up, and which one leads", "conclave member status"},
    {"member status", "Watch one member", "conclave member status n2 --watch"},
    {"member add", "Add a fourth server", "conclave member add n4=10.0.0.4:2380"},
    {"member add", "Add a standby in another region", "conclave member add far=10.1.0.1:2380 --replica --zone west"},
    {"member add", "Add a spare, which replaces a voter that stays down",
     "conclave member add s1=10.0.0.9:2380 --spare"},
    {"member set", "Let a replica replace a voter", "conclave member set r1 --spare"},
    {"member may-stop", "Reboot this machine when the cluster can do without it",
     "conclave member may-stop n2 && reboot"},
    {"member may-stop", "Take a permit back", "conclave member may-stop n2 --cancel"},
    {"member update", "Record a server's new address", "conclave member update n2=10.0.1.2:2380"},
    {"member rm", "Remove a server", "conclave member rm n3"},
    {"member promote", "Let a learner vote", "conclave member promote n4"},
    {"member replace", "Replace a server that is lost", "conclave member replace n3 n4=10.0.0.4:2380"},
    {"leader transfer", "Make n2 the cluster's leader", "conclave leader transfer n2"},
    {"settings", "Show the settings", "conclave settings"},
    {"setting ls", "Show the settings", "conclave setting ls"},
    {"setting clock-lease-reads", "Serve reads from the leader's lease", "conclave setting clock-lease-reads on"},
    {"setting quota", "Allow 4 GiB of keys and values", "conclave setting quota 4GiB"},
    {"setting election-timeout", "Replace a silent leader sooner", "conclave setting election-timeout 300ms"},
    {"setting replace-after", "Replace a dead voter sooner", "conclave setting replace-after 5m"},
    {"setting feature-level", "Keep a rollback possible during an upgrade", "conclave setting feature-level hold"},
    {"snapshot save", "Save a backup", "conclave snapshot save backup.snap"},
    {"snapshot verify", "Check a backup", "conclave snapshot verify backup.snap"},
    {"snapshot restore", "Restore a cluster of one server", "conclave snapshot restore backup.snap --data restored"},
    {"recover plan", "Find the best of the directories that survived", "conclave recover plan n1 n2"},
    {"recover apply", "Create a new cluster of one server from it",
     "conclave recover apply --from n1 --data new --name n1 --join n1=10.0.0.1:2380"},
    {"inspect wal", "Check the log of a stopped server", "conclave inspect wal conclave-data"},
    {"inspect snapshot", "Check its snapshots", "conclave inspect snapshot conclave-data"},
    {"bench kv", "Measure writes from 256 clients", "conclave bench kv --workload put --clients 256"},
    {"bench lock", "Measure one contended etcd lock", "conclave bench lock --workload contended"},
    {"bench locks", "Measure native locks", "conclave bench locks --clients 64"},
    {"bench queue", "Measure a queue for 30 seconds", "conclave bench queue --for 30s"},
    {"bench watch", "Measure the delivery to 1,000 watchers", "conclave bench watch --watchers 1000"},
    {"bench failover", "Measure the outage while you stop the leader", "conclave bench failover --for 1m"},

    {"auth init", "Create the user root and enable access control", "conclave auth init"},
    {"auth enable", "Enable access control", "conclave auth enable"},
    {"auth disable", "Disable access control", "conclave auth disable --user root"},
    {"auth status", "See whether access control is enabled", "conclave auth status"},
    {"auth why", "See whether ada may take a lock", "conclave auth why ada lock jobs/backup --user root"},
    {"user add", "Create a user", "conclave user add ada"},
    {"user add", "Create a user of a namespace", "conclave user add checkout --namespace payments"},
    {"user delete", "Delete a user", "conclave user delete ada"},
    {"user get", "List a user's roles", "conclave user get ada"},
    {"user list", "List the users", "conclave user list"},
    {"user passwd", "Set a password from a file", "conclave user passwd ada --new-password-file password.txt"},
    {"user grant", "Give ada the role jobs", "conclave user grant ada jobs"},
    {"user grant", "Let a dashboard see everything but values", "conclave user grant grafana monitor"},
    {"user revoke", "Take the role jobs from ada", "conclave user revoke ada jobs"},
    {"user sign-out", "Make ada's clients log in again", "conclave user sign-out ada"},
    {"role add", "Create a role", "conclave role add jobs"},
    {"role delete", "Delete a role", "conclave role delete jobs"},
    {"role get", "List a role's permissions", "conclave role get jobs"},
    {"role list", "List the roles", "conclave role list"},
    {"role grant", "Allow everything below jobs/", "conclave role grant jobs readwrite jobs/"},
    {"role grant", "Allow reading every key", "conclave role grant auditors read --all"},
    {"role revoke", "Take that permission back", "conclave role revoke jobs jobs/"},
    {"namespace create", "Give a team the prefix payments/, with limits",
     "conclave namespace create payments --quota 256MiB --write-rate 2MiB/s"},
    {"namespace set", "Add one limit, and remove another",
     "conclave namespace set payments --sessions 500 --quota none"},
    {"namespace get", "See how much of each limit is used", "conclave namespace get payments"},
    {"namespace delete", "Remove the limits, and keep the keys", "conclave namespace delete payments"},
    {"namespace move", "Move it to another cluster, or finish a move that was interrupted",
     "conclave namespace move payments --to b1:2379,b2:2379,b3:2379"},
    {"namespace move", "Undo an unfinished move", "conclave namespace move payments --to b1:2379 --abort"},
    {"namespace move", "End a move whose other cluster is gone for good", "conclave namespace move payments --give-up"},

    {"help", "Read about a command", "conclave help kv put"},
    {"help", "Read the man page without installing it", "conclave help --man | man -l -"},
    {"completion", "Complete commands in this bash", "source <(conclave completion bash)"},
    {"completion", "Complete them in this zsh, after compinit", "source <(conclave completion zsh)"},
    {"completion", "Complete them in every fish",
     "conclave completion fish > ~/.config/fish/completions/conclave.fish"},
    {"version", "Print only the version number", "conclave version -o value"},
};

constexpr Definition kExitCodes[] = {
    {"0", "success"},
    {"1", "the answer is no: not found, not allowed, not equal, or damaged"},
    {"64", "the command line or the configuration is wrong"},
    {"69", "no server could serve the request, and nothing was changed"},
    {"70", "an internal error"},
    {"74", "a local file could not be read or written"},
    {"75", "the lock or leadership was not acquired in time, or a wait ran out"},
    {"76", "the lock or leadership was lost while the command ran"},
    {"77", "access control refused the request"},
    {"79", "the outcome is unknown: the request may have been applied"},
    {"80", "the command after -- succeeded, but work that it left in the background had to be ended"},
    {"81", "the snapshot or import is complete, but may lack the latest writes"},
    {"126, 127", "the command after -- could not be run, or was not found"},
    {"128+N", "signal N ended the command"},
    {"other", "the command after -- exited with that code; it may also use the codes above"},
};

constexpr Definition kVariables[] = {
    {"CONCLAVE_ENDPOINTS", "the servers to ask, like --endpoints"},
    {"CONCLAVE_CLUSTER_ID", "use only servers of this cluster, whose name conclave status shows"},
    {"CONCLAVE_LEARN_ADDRESSES", "off keeps long-running commands from using the members' own addresses"},
    {"CONCLAVE_CACERT", "the CA of the servers, like --cacert"},
    {"CONCLAVE_CERT", "the client certificate, like --cert"},
    {"CONCLAVE_KEY", "the client key, like --key"},
    {"CONCLAVE_USER", "the user to log in as, like --user"},
    {"CONCLAVE_PASSWORD", "that user's password"},
    {"CONCLAVE_PASSWORD_FILE", "a file with that password, like --password-file"},
    {"CONCLAVE_*", "any flag of conclave start, such as CONCLAVE_CLIENT_LISTEN for --client-listen"},
};

// Maps each heading of `conclave --help` to its subcommands. Every name needs a space before and after it.
constexpr Definition kHeadings[] = {
    {"Run servers", " dev start config init cert import "},
    {"Coordinate", " lock elect group pool queue schedule kv "},
    {"List and inspect", " locks elections groups pools queues schedules sessions namespaces "},
    {"Control access", " auth user role namespace "},
    {"Learn more", " help completion version "},
    // These are other spellings of `member status` and `setting ls`. CLI11 hides commands without a heading.
    {"", " members settings "},
};

}  // namespace

std::vector<Example> examples_of(std::string_view path) {
  const size_t space = path.find(' ');
  const std::string command(space == std::string_view::npos ? "" : path.substr(space + 1));
  std::vector<Example> own;
  std::vector<Example> below;
  for (const Example& example : kExamples) {
    if (example.command == command) own.push_back(example);
    const bool is_first = below.empty() || below.back().command != example.command;
    if (is_first && example.command.starts_with(command + " ")) below.push_back(example);
  }
  return own.empty() ? below : own;
}

std::span<const Definition> exit_codes() {
  return kExitCodes;
}

std::span<const Definition> environment_variables() {
  return kVariables;
}

std::string help_footer(std::string_view path) {
  std::string text;
  for (const Example& example : examples_of(path)) {
    text += fmt::format("{}\n  # {}.\n  {}", text.empty() ? "Examples:" : "", example.purpose, example.line);
  }
  if (path.contains(' ')) return text;
  text += "\n\nExit codes:";
  for (const Definition& code : kExitCodes) text += fmt::format("\n  {:<10}{}", code.term, code.meaning);
  return text;
}

std::string_view help_heading(std::string_view name) {
  const std::string word = fmt::format(" {} ", name);
  const auto* const found =
      std::ranges::find_if(kHeadings, [&](const Definition& heading) { return heading.meaning.contains(word); });
  return found == std::end(kHeadings) ? "Operate a cluster" : found->term;
}

bool is_listed(const CommandHelp& command) {
  return command.path != "conclave " + command.name || !help_heading(command.name).empty();
}

}  // namespace conclave::cli
