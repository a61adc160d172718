"""Plans the changes that a file declares, lets the cluster validate them, and executes them.

This is the top level of `ottla apply`. A *declaration* is the parsed YAML file with the wanted
topics, settings, users, ACLs, quotas and schemas. A *plan* is the list of *steps* that make the
cluster match the declaration. A *right* is an ACL entry. A *consent* is an option such as
`--allow-data-loss`, which permits a risky step.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final, assert_never

from ottla.client.admin import Admin
from ottla.client.configs import ConfigChange, ConfigOperation
from ottla.client.model import NewTopic
from ottla.client.quotas import QuotaEntity
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Acl, AclFilter
from ottla.core.security.scram import ITERATIONS
from ottla.schemas.client import RegistryClient
from ottla.tools.apply import plan as steps
from ottla.tools.apply import subjects
from ottla.tools.apply.model import Declaration
from ottla.tools.apply.observer import forbidden_sections, observe
from ottla.tools.apply.plan import Consent, Plan, Step, changed_keys
from ottla.tools.apply.planner import Options, file_refusal, make_plan

BATCH_MAX: Final = 200
"""The most steps in one request. A new topic counts once for each partition."""
_VALIDATABLE_STEP_TYPES: Final = (
    steps.CreateTopic,
    steps.ChangeReplicationFactor,
    steps.ChangeSettings,
    steps.ChangeQuotas,
)
_BATCHABLE_STEP_TYPES: Final = (
    steps.CreateTopic,
    steps.DeleteTopic,
    steps.AddRight,
    steps.RemoveRight,
)
"""The kinds of steps of which several are sent in one request. Settings are excluded: a broker
commits them one by one, so a request with many could time out.
"""


class ApplyError(OttlaError):
    """A plan was not executed, or was executed only in part. `__cause__` is the cluster's error, if
    any.
    """


class Applier:
    """Plans, validates and executes the changes that a file declares.

    `registry` is called only for a file with schemas. `rate` throttles new replicas, in bytes per
    second.
    """

    def __init__(
        self, admin: Admin, registry: Callable[[], RegistryClient], rate: int | None = None
    ) -> None:
        self._rate = rate
        self._admin = admin
        self._registry = functools.cache(registry)

    def plan(self, wanted: Declaration, options: Options) -> Plan:
        """Return the plan that makes the cluster match `wanted`. Needs only rights to describe."""
        cluster_id = self._admin.describe_cluster().cluster_id
        # Checked first, so that the wrong cluster receives no login with the file's passwords.
        if refusal := file_refusal(wanted, cluster_id, options):
            return Plan(cluster_id, refusals=[refusal])
        self._admin.cluster.confirm(None if options.prune else [], required=options.prune)
        state = observe(self._admin, wanted.sections, wanted)
        if forbidden := forbidden_sections(state, wanted.sections):
            refusal = (
                f"you lack describe or describe-configs for these sections: {', '.join(forbidden)}"
            )
            return Plan(cluster_id, refusals=[refusal])
        if wanted.schemas:
            state.subjects = subjects.compare(self._registry(), wanted.schemas)
        return make_plan(wanted, state, options)

    def validate(self, plan: Plan) -> None:
        """Let the cluster validate the steps without executing them, and raise its error if it
        rejects one. Only new topics, replication factors, settings and quotas can be validated.
        """
        for batch in _split_into_batches(
            [step for step in plan.steps if isinstance(step, _VALIDATABLE_STEP_TYPES)]
        ):
            self._send(batch, {}, validate_only=True)

    def execute(self, plan: Plan, consents: Collection[Consent] = ()) -> None:
        """Validate the plan and execute its steps. Raises ApplyError if it is blocked or fails."""
        if obstacles := plan.obstacles(consents):
            raise ApplyError("\n  ".join(["nothing was changed:", *obstacles]))
        try:
            self.validate(plan)
        except OttlaError as error:
            raise ApplyError(f"nothing was changed: {error}") from error
        done, versions = 0, dict(plan.versions)
        for batch in _split_into_batches(plan.steps):
            try:
                self._send(batch, versions, validate_only=False)
            except OttlaError as error:
                raise ApplyError(
                    f'stopped after {done} of {len(plan.steps)} changes, at "{batch[0]}": {error}; '
                    "remove the cause and apply the file again"
                ) from error
            done += len(batch)

    def _send(
        self, batch: Sequence[Step], versions: dict[str, int | None], *, validate_only: bool
    ) -> None:
        """Send steps of one kind. `versions` has each subject's version, and receives new ones."""
        admin = self._admin
        match step := batch[0]:
            case steps.CreateTopic():
                topics = [_new_topic(item) for item in batch if isinstance(item, steps.CreateTopic)]
                admin.create_topics(topics, validate_only=validate_only)
            case steps.ChangeSettings():
                admin.alter_configs(
                    step.resource, _config_changes(step), validate_only=validate_only
                )
            case steps.ChangeQuotas(entity, before, after):
                limits = {key: after.get(key) for key in changed_keys(before, after)}
                admin.alter_quotas(QuotaEntity(dict(entity)), limits, validate_only=validate_only)
            case steps.AddPartitions():
                admin.create_partitions(step.name, step.after)
            case steps.ChangeReplicationFactor():
                goals = [
                    item.goal for item in batch if isinstance(item, steps.ChangeReplicationFactor)
                ]
                admin.set_goals(goals, rate=self._rate, validate_only=validate_only)
            case steps.DeleteTopic():
                admin.delete_topics(
                    [item.name for item in batch if isinstance(item, steps.DeleteTopic)]
                )
            case steps.AddRight():
                admin.create_acls([item.acl for item in batch if isinstance(item, steps.AddRight)])
            case steps.RemoveRight():
                admin.delete_acls(
                    [
                        _exact_acl_filter(item.acl)
                        for item in batch
                        if isinstance(item, steps.RemoveRight)
                    ]
                )
            case steps.SetPassword():
                iteration_counts = [
                    count
                    for user in admin.describe_users([step.name])
                    for count in user.iterations.values()
                ]
                admin.set_password(
                    step.name, step.password, iterations=max(iteration_counts, default=ITERATIONS)
                )
            case steps.DeleteUser():
                admin.remove_user(step.name, keep_rights=True)  # the file decides about rights
            case steps.ChangeGroups():
                admin.alter_user_groups(step.name, add=step.join, remove=step.leave)
            case steps.SetCompatibility():
                self._registry().call(
                    "PUT", "config", step.name, body={"compatibility": step.after}
                )
            case steps.RegisterSchema(name, subject):
                versions[name] = subjects.register(self._registry(), name, subject, versions)
            case _:
                assert_never(step)


def _split_into_batches(all_steps: Sequence[Step]) -> Iterator[list[Step]]:
    batch: list[Step] = []
    size = 0
    for step in all_steps:
        weight = _batch_weight(step)
        if batch and (type(step) is not type(batch[0]) or size + weight > BATCH_MAX):
            yield batch
            batch, size = [], 0
        batch.append(step)
        size += weight
    if batch:
        yield batch


def _batch_weight(step: Step) -> int:
    """Return how much of `BATCH_MAX` a step uses. A step that must be sent alone uses all."""
    if isinstance(step, steps.CreateTopic):
        return step.topic.partitions or 1
    if isinstance(step, steps.ChangeReplicationFactor):
        # All changes of replication factors share one request, so that the cluster checks the disk
        # space for their sum.
        return 0
    return 1 if isinstance(step, _BATCHABLE_STEP_TYPES) else BATCH_MAX


def _new_topic(step: steps.CreateTopic) -> NewTopic:
    topic = step.topic
    return NewTopic(
        step.name, topic.partitions or -1, topic.replication_factor or -1, topic.settings
    )


def _config_changes(step: steps.ChangeSettings) -> list[ConfigChange]:
    return [
        ConfigChange(key, ConfigOperation.SET, step.after[key])
        if key in step.after
        else ConfigChange(key, ConfigOperation.DELETE)
        for key in changed_keys(step.before, step.after)
    ]


def _exact_acl_filter(acl: Acl) -> AclFilter:
    return AclFilter(
        acl.resource, acl.pattern, acl.name, acl.principal, acl.host, acl.operation, acl.permission
    )
