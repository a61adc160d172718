"""Chooses the credentials for a bucket, as settings of obstore. Reads files, and sends no request.

obstore reads the clouds' variables itself. If the variables are incomplete or unknown to obstore,
obstore silently uses the identity of the machine, which may have other rights. This module adds two
rules:

1. Credentials that an operator has set take precedence over the identity of a pod or a machine.
2. Credentials that cannot be used are a StoreError, which names variables and never a secret.

The names are those of the builders in object_store 0.14.2, the Rust library inside obstore.
"""

from __future__ import annotations

import configparser
import json
import os
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from storage.archive.store import StoreError

EnvironmentVariables = Mapping[str, str]
type _Sections = Mapping[str, Mapping[str, str]]
"""The sections of one of AWS's files, by their titles."""

ENDPOINT_VARIABLES: Final = {
    "s3": ("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"),
    "gs": ("GOOGLE_BASE_URL",),
    "az": ("AZURE_STORAGE_ENDPOINT", "AZURE_ENDPOINT"),
}
_AWS_PROFILE_VARIABLES: Final = ("AWS_PROFILE", "AWS_DEFAULT_PROFILE")
_AWS_KEY_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_AWS_SESSION_VARIABLES: Final = (*_AWS_KEY_VARIABLES, "AWS_SESSION_TOKEN")
_AWS_WEB_IDENTITY_VARIABLES: Final = ("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN")
_AWS_RELATIVE_URI_VARIABLE: Final = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
_AWS_FULL_URI_VARIABLE: Final = "AWS_CONTAINER_CREDENTIALS_FULL_URI"
_AWS_TOKEN_VARIABLE: Final = "AWS_CONTAINER_AUTHORIZATION_TOKEN"
_AWS_UNSUPPORTED_PROFILE_KEYS: Final = (
    "role_arn",
    "sso_session",
    "sso_start_url",
    "credential_process",
    "web_identity_token_file",
    "login_session",
)
_AWS_KEYS_REMEDY: Final = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
_AWS_ENDPOINT_REMEDY: Final = "set AWS_ENDPOINT_URL to the server of the archive"

_AZURE_SECRET_VARIABLES: Final = {
    "bearer_token": ("AZURE_STORAGE_TOKEN",),
    "access_key": (
        "AZURE_STORAGE_KEY",
        "AZURE_STORAGE_ACCOUNT_KEY",
        "AZURE_STORAGE_ACCESS_KEY",
        "AZURE_STORAGE_MASTER_KEY",
    ),
    "sas_token": ("AZURE_STORAGE_SAS_KEY", "AZURE_STORAGE_SAS_TOKEN"),
    "client_secret": ("AZURE_STORAGE_CLIENT_SECRET", "AZURE_CLIENT_SECRET"),
}
"""The variables for Azure's secrets, in order of precedence.

Each key is both a setting of obstore and a value of its `credential_type`.
"""
_AZURE_APPLICATION_VARIABLES: Final = {
    "client_id": ("AZURE_STORAGE_CLIENT_ID", "AZURE_CLIENT_ID"),
    "tenant_id": (
        "AZURE_STORAGE_TENANT_ID",
        "AZURE_STORAGE_AUTHORITY_ID",
        "AZURE_AUTHORITY_ID",
        "AZURE_TENANT_ID",
    ),
}
_CONNECTION_STRING_SECRET_KEYS: Final = {
    "accountkey": "access_key",
    "sharedaccesssignature": "sas_token",
}

_GOOGLE_FILE_VARIABLES: Final = (
    "GOOGLE_SERVICE_ACCOUNT",
    "GOOGLE_SERVICE_ACCOUNT_PATH",
    "SERVICE_ACCOUNT",
    "GOOGLE_APPLICATION_CREDENTIALS",
)
_GOOGLE_UNSUPPORTED_TYPES: Final = (
    "external_account",
    "external_account_authorized_user",
    "impersonated_service_account",
    "gdch_service_account",
)
_GOOGLE_FILE_REMEDY: Final = (
    "set GOOGLE_APPLICATION_CREDENTIALS to the key file of a service account"
)


def aws_settings(variables: EnvironmentVariables) -> dict[str, str]:
    """Return obstore's settings for S3.

    Precedence: keys in variables, a profile that a variable names, the pod, the default profile,
    the container, the machine.
    """
    has_keys = bool(first_nonempty_variable(variables, *_AWS_SESSION_VARIABLES))
    named_profile = first_nonempty_variable(variables, *_AWS_PROFILE_VARIABLES)
    name = named_profile or "default"
    named_file = variables.get("AWS_SHARED_CREDENTIALS_FILE")
    is_named = named_file or named_profile
    # Whether the keys are to come from a profile.
    is_needed = not has_keys and bool(
        is_named or not first_nonempty_variable(variables, *_AWS_WEB_IDENTITY_VARIABLES)
    )
    endpoint = first_nonempty_variable(variables, *ENDPOINT_VARIABLES["s3"])
    needs_files = is_needed or not endpoint  # a file that cannot be read may name a server
    config = _read_sections(variables.get("AWS_CONFIG_FILE"), "config", is_needed=needs_files)
    credentials = _read_sections(named_file, "credentials", is_needed=needs_files)
    sections = _find_sections(config, "profile", name)
    if name in credentials:
        sections.append(credentials[name])
    profile = _merge(sections)
    settings = _read_profile_access_keys(name, profile) if is_needed else {}
    if has_keys:
        _require_variables(variables, *_AWS_KEY_VARIABLES)
        settings = {
            key.lower(): first_nonempty_variable(variables, key) for key in _AWS_SESSION_VARIABLES
        }
    settings = settings or _aws_identity_settings(variables)
    if not first_nonempty_variable(variables, "AWS_REGION", "AWS_DEFAULT_REGION"):
        settings["region"] = profile.get("region", "")
    if named_profile and not sections and not endpoint:
        raise StoreError(
            f"AWS_PROFILE names the profile '{name}', which does not exist; create the profile, "
            f"remove the variable, or {_AWS_ENDPOINT_REMEDY}"
        )
    settings["endpoint"] = endpoint or _profile_endpoint(name, profile, config, variables)
    if not settings["endpoint"]:
        _refuse_overlooked_server(config, credentials, variables)
    if "AWS_ENDPOINT_URL_S3" in variables:  # obstore prefers this variable even if it is empty
        settings["aws_endpoint_url_s3"] = settings["endpoint"]
    return {key: value for key, value in settings.items() if value}


def _profile_endpoint(
    name: str,
    profile: Mapping[str, str],
    config: _Sections,
    variables: EnvironmentVariables,
) -> str:
    """Return the S3 server that a profile names, or "" for Amazon's.

    Raises StoreError if it is unclear which server the operator means.
    """
    if services_name := profile.get("services"):
        services = _merge(_find_sections(config, "services", services_name))
        # AWS's tools ignore an `endpoint_url` that is not indented below a service.
        if not services or "endpoint_url" in services:
            raise StoreError(
                f"the AWS profile '{name}' names [services {services_name}], which is missing, or "
                f"has an endpoint_url that is not indented; correct it, or {_AWS_ENDPOINT_REMEDY}"
            )
    endpoint = _endpoint_in_section(profile, config)
    if not endpoint:
        _refuse_unsupported_variables(
            variables, "AWS_S3_ENDPOINT", "AWS_S3_ENDPOINT_URL", remedy=_AWS_ENDPOINT_REMEDY
        )
    ignore_key = "ignore_configured_endpoint_urls"
    is_ignored = variables.get(f"AWS_{ignore_key.upper()}") or profile.get(ignore_key, "")
    if endpoint and is_ignored.lower() == "true":
        raise StoreError(
            f"the AWS profile '{name}' names a server, but {ignore_key} is true; remove one of "
            f"them, or {_AWS_ENDPOINT_REMEDY}"
        )
    return endpoint


def _refuse_overlooked_server(
    config: _Sections, credentials: _Sections, variables: EnvironmentVariables
) -> None:
    """Raise StoreError if a section that the operator may mean names a server.

    Call this before choosing Amazon's server. It finds a title in the form of the other file, a
    title with wrong quotes, and the key `endpoint-url`. AWS's tools disagree on which of the two
    variables names the profile, so both count.
    """
    names = {first_nonempty_variable(variables, variable) for variable in _AWS_PROFILE_VARIABLES}
    names = names - {""} or {"default"}
    for title, section in (*config.items(), *credentials.items()):
        words = " ".join(title.replace('"', " ").replace("'", " ").split())
        if words.removeprefix("profile ") in names and (
            _endpoint_in_section(section, config) or section.get("endpoint-url")
        ):
            raise StoreError(
                f"the section [{title}] of AWS's files names a server, but the profile in use has "
                f"no endpoint_url; correct the title or the key, or {_AWS_ENDPOINT_REMEDY}"
            )


def _endpoint_in_section(profile: Mapping[str, str], config: _Sections) -> str:
    """Return the S3 server in a profile's section, or "" if there is none.

    Precedence: its `services` section, its `endpoint_url`, its blocks `s3` and `s3api`.
    """
    services = _merge(_find_sections(config, "services", profile.get("services", "")))
    return (
        _endpoint_in_block(services.get("s3", ""))
        or profile.get("endpoint_url")
        or _endpoint_in_block(profile.get("s3", ""))
        or _endpoint_in_block(profile.get("s3api", ""))
    )


def _endpoint_in_block(block: str) -> str:
    """Return the `endpoint_url` among the indented lines that follow a line such as `s3 =`."""
    lines = (line.partition("=") for line in block.splitlines())
    return {key.strip().lower(): value.strip() for key, _, value in lines}.get("endpoint_url", "")


def _find_sections(config: _Sections, kind: str, name: str) -> list[Mapping[str, str]]:
    """Return the sections of the config file with a title such as `[profile 'my store']`.

    AWS's tools split a title as a shell does (botocore/configloader.py).
    """
    sections = []
    for title, section in config.items():
        try:
            words = ["profile", title] if title == "default" else shlex.split(title)
        except ValueError:  # a quote is not closed
            continue
        if words == [kind, name]:
            sections.append(section)
    return sections


def _merge(sections: list[Mapping[str, str]]) -> dict[str, str]:
    """Return the keys of all sections. A later section takes precedence."""
    return {key: value for section in sections for key, value in section.items()}


def _read_sections(
    configured_path: str | None, default_file_name: str, *, is_needed: bool
) -> dict[str, dict[str, str]]:
    path = os.path.expanduser(os.path.expandvars(configured_path or f"~/.aws/{default_file_name}"))
    parser = configparser.RawConfigParser(strict=False)
    try:
        parser.read_string(Path(path).read_text("utf-8"))
    except OSError as error:
        if is_needed and (configured_path or os.path.exists(path)):
            raise StoreError(f"cannot read the AWS profiles in {path}: {error.strerror}") from None
    except configparser.Error, UnicodeDecodeError:  # the error may quote a key
        raise StoreError(f"{path} is not a valid file of AWS profiles") from None
    return {name: dict(parser[name]) for name in parser.sections()}


def _read_profile_access_keys(name: str, profile: EnvironmentVariables) -> dict[str, str]:
    if name != "default" and not profile:
        raise StoreError(f"AWS_PROFILE names the profile '{name}', which does not exist")
    if unsupported_key := next(
        (key for key in _AWS_UNSUPPORTED_PROFILE_KEYS if key in profile), None
    ):
        raise StoreError(
            f"the AWS profile '{name}' has {unsupported_key}, and Ottla reads only keys from a "
            f"profile; {_AWS_KEYS_REMEDY}, or use a profile with keys"
        )
    keys = {key: profile[key] for key in map(str.lower, _AWS_SESSION_VARIABLES) if key in profile}
    if keys:
        _require_variables(
            keys, *map(str.lower, _AWS_KEY_VARIABLES), where=f" in the AWS profile '{name}'"
        )
    return keys


def _aws_identity_settings(variables: EnvironmentVariables) -> dict[str, str]:
    """Return the settings for the identity of the pod, the container or the machine.

    An empty result leaves the choice to obstore.
    """
    _refuse_empty_variables(variables, *_AWS_KEY_VARIABLES)
    _refuse_unsupported_variables(
        variables, "AWS_ACCESS_KEY", "AWS_SECRET_KEY", remedy=_AWS_KEYS_REMEDY
    )
    if first_nonempty_variable(variables, *_AWS_WEB_IDENTITY_VARIABLES):
        _require_variables(variables, *_AWS_WEB_IDENTITY_VARIABLES)
        return {}
    _refuse_empty_variables(variables, "AWS_WEB_IDENTITY_TOKEN_FILE", _AWS_RELATIVE_URI_VARIABLE)
    if _AWS_RELATIVE_URI_VARIABLE in variables:
        return {}
    token_file = first_nonempty_variable(variables, f"{_AWS_TOKEN_VARIABLE}_FILE")
    if token_file or first_nonempty_variable(
        variables, _AWS_FULL_URI_VARIABLE, _AWS_TOKEN_VARIABLE
    ):
        _require_variables(variables, _AWS_FULL_URI_VARIABLE)
        if not token_file:
            remedy = f"put the token into a file, and set {_AWS_TOKEN_VARIABLE}_FILE"
            _refuse_unsupported_variables(variables, _AWS_TOKEN_VARIABLE, remedy=remedy)
        # obstore ignores the URL unless it also has a file.
        return {"container_authorization_token_file": token_file or os.devnull}
    if (
        _is_variable_true(variables, "AWS_EC2_METADATA_DISABLED")
        and "AWS_SKIP_SIGNATURE" not in variables
    ):
        raise StoreError(
            f"AWS_EC2_METADATA_DISABLED forbids the identity of the machine; {_AWS_KEYS_REMEDY}"
        )
    return {}


def azure_settings(variables: EnvironmentVariables) -> dict[str, str]:
    """Return obstore's settings for Azure.

    Precedence: the connection string, `_AZURE_SECRET_VARIABLES`, Azure's command line, the pod, the
    machine. AZURE_CREDENTIAL_TYPE overrides this order.
    """
    connection = _parse_connection_string(variables)
    account = connection.get("accountname") or first_nonempty_variable(
        variables, "AZURE_STORAGE_ACCOUNT", "AZURE_STORAGE_ACCOUNT_NAME"
    )
    if not account:
        raise StoreError("set AZURE_STORAGE_ACCOUNT_NAME to the account that has the container")
    secrets = {
        kind: connection[key]
        for key, kind in _CONNECTION_STRING_SECRET_KEYS.items()
        if connection.get(key)
    }
    for kind, names in _AZURE_SECRET_VARIABLES.items():
        if secret := first_nonempty_variable(variables, *names):
            secrets.setdefault(kind, secret)
    kind = (
        first_nonempty_variable(variables, "AZURE_CREDENTIAL_TYPE")
        or next(iter(secrets), None)
        or _azure_credential_type(variables)
    )
    settings = {"account_name": account, "credential_type": kind, **secrets}
    if kind in ("client_secret", "workload_identity"):
        for key, names in _AZURE_APPLICATION_VARIABLES.items():
            settings[key] = first_nonempty_variable(variables, *names)
            if not settings[key]:
                raise _incomplete_credentials_error(names[-1])
    if endpoint := connection.get("blobendpoint"):
        settings["endpoint"] = endpoint
    elif suffix := connection.get("endpointsuffix"):
        settings["endpoint"] = f"https://{account}.blob.{suffix}"
    return settings


def _parse_connection_string(variables: EnvironmentVariables) -> dict[str, str]:
    text = first_nonempty_variable(variables, "AZURE_STORAGE_CONNECTION_STRING")
    parts = (part.partition("=") for part in text.split(";") if part.strip())
    return {name.strip().lower(): value.strip() for name, _, value in parts}


def _azure_credential_type(variables: EnvironmentVariables) -> str:
    """Return obstore's `credential_type` for the case that no secret is set."""
    if any(
        key != "accountname" and "endpoint" not in key
        for key in _parse_connection_string(variables)
    ):
        raise _incomplete_credentials_error(
            "AccountKey or SharedAccessSignature in AZURE_STORAGE_CONNECTION_STRING"
        )
    for names in _AZURE_SECRET_VARIABLES.values():
        _refuse_empty_variables(variables, *names)
    remedy = "set AZURE_CLIENT_SECRET, AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_KEY"
    _refuse_unsupported_variables(
        variables, "AZURE_CLIENT_CERTIFICATE_PATH", "AZURE_PASSWORD", remedy=remedy
    )
    if _is_variable_true(variables, "AZURE_USE_AZURE_CLI"):
        return "azure_cli"
    return "workload_identity" if variables.get("AZURE_FEDERATED_TOKEN_FILE") else "auto"


def google_settings(variables: EnvironmentVariables) -> dict[str, str]:
    """Return obstore's settings for GCS.

    Precedence: a token, a key or file that a variable names, gcloud's file, the machine.
    """
    inline = ("GOOGLE_BEARER_TOKEN", "GOOGLE_SERVICE_ACCOUNT_KEY")
    _refuse_empty_variables(variables, *inline)
    names = [name for name in _GOOGLE_FILE_VARIABLES if name in variables]
    if first_nonempty_variable(variables, *inline):
        return {}
    if names:
        _refuse_empty_variables(variables, names[0])
        # The message omits the path, since people put the key itself into these variables.
        _check_google_credentials_file(variables[names[0]], f"the file of {names[0]}")
        return {}
    others = ("GOOGLE_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN")
    _refuse_unsupported_variables(variables, *others, remedy=_GOOGLE_FILE_REMEDY)
    folder = variables.get("CLOUDSDK_CONFIG") or os.path.expanduser("~/.config/gcloud")
    path = os.path.join(folder, "application_default_credentials.json")
    if not os.path.exists(path):
        return {}
    _check_google_credentials_file(path, path)
    return {"application_credentials": path}


def _check_google_credentials_file(path: str, name: str) -> None:
    try:
        kind = json.loads(Path(path).read_bytes()).get("type")
    except OSError as error:
        raise StoreError(f"cannot read {name}: {error.strerror}") from None
    except ValueError, AttributeError, RecursionError:
        raise StoreError(f"{name} is not a JSON object; {_GOOGLE_FILE_REMEDY}") from None
    if kind in _GOOGLE_UNSUPPORTED_TYPES:
        raise StoreError(
            f"{name} has the type {kind}, which Ottla does not support; {_GOOGLE_FILE_REMEDY}, "
            "or use the identity of the machine or the pod"
        )


def first_nonempty_variable(variables: EnvironmentVariables, *names: str) -> str:
    """Return the first value of these variables that is not empty, or "" if there is none.

    The value is stripped, because a secret's file often adds a line end.
    """
    return next(filter(None, (variables.get(name, "").strip() for name in names)), "")


def _is_variable_true(variables: EnvironmentVariables, name: str) -> bool:
    return first_nonempty_variable(variables, name).lower() in ("true", "1", "on", "yes", "y")


def _incomplete_credentials_error(missing: str) -> StoreError:
    return StoreError(f"the credentials are incomplete; set {missing}")


def _require_variables(variables: EnvironmentVariables, *names: str, where: str = "") -> None:
    if missing := [name for name in names if not first_nonempty_variable(variables, name)]:
        raise _incomplete_credentials_error(" and ".join(missing) + where)


def _refuse_empty_variables(variables: EnvironmentVariables, *names: str) -> None:
    for name in names:
        if name in variables and not first_nonempty_variable(variables, name):
            raise StoreError(f"{name} is empty; set its value, or remove the variable")


def _refuse_unsupported_variables(
    variables: EnvironmentVariables, *names: str, remedy: str
) -> None:
    for name in names:
        if variables.get(name):
            raise StoreError(f"Ottla does not support {name}; {remedy}")
